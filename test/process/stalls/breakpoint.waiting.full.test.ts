/** Pauses a real provider at a breakpoint through the inspector protocol, as the debugger of an editor does. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import { stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { holdsFor, until } from '../../support/until.ts'

/** Longer than the default timeout of a call, and than the time after which a frozen process is declared dead. */
const PAUSE_MS = 45_000

const PROVIDER = `
import { createNode } from 'shoal'
const node = await createNode({ name: 'paused', bind: '127.0.0.1:0' })
let runs = 0
await node.provide('users', { get() { runs++; debugger; return runs } })
`

/** The provider resumes when this process exits. */
const DEBUGGER = `
const socket = new WebSocket(process.argv[1])
socket.onopen = () => socket.send(JSON.stringify({ id: 1, method: 'Debugger.enable' }))
socket.onmessage = ({ data }) => {
  const { id, method } = JSON.parse(data)
  if (id === 1) console.error('attached')
  if (method === 'Debugger.paused') console.error('paused')
}
`

const owner = new ProcessOwner()
const nodes = new TestNodes()
let built: BuiltPackage | undefined

afterAll(async () => {
  await Promise.all([owner.stop(), nodes.close()])
  await built?.remove()
})

it('with SHOAL_PROFILE=debug, a call waits for a provider at a breakpoint and runs once', async () => {
  built = await BuiltPackage.make()
  const file = join(built.folder, 'provider.mjs')
  await writeFile(file, PROVIDER)
  const caller = await nodes.start('caller', { profile: 'debug' })
  const env = { ...process.env, SHOAL_PROFILE: 'debug', SHOAL_CLUSTER: nodes.cluster, SHOAL_SEEDS: caller.address }
  const provider = owner.spawn(process.execPath, ['--inspect=127.0.0.1:0', file], { env })
  const url = await until('the inspector listens', () => /ws:\/\/127\.0\.0\.1:\S+(?=\s)/.exec(provider.stderr)?.[0])
  await caller.waitForServices(['users'], { timeout: 30_000 })

  const flags = 'WebSocket' in globalThis ? [] : ['--experimental-websocket']
  const inspector = owner.spawn(process.execPath, [...flags, '-e', DEBUGGER, url])
  await until('the debugger is attached', () => inspector.stderr.includes('attached'))

  let isSettled = false
  const call = caller.callCb('users', 'get', [], { idempotent: true, timeout: 1_000 }).catch(String)
  void call.then(() => (isSettled = true))
  await until('the breakpoint is hit', () => inspector.stderr.includes('paused'))
  await holdsFor('the call waits for a live member', PAUSE_MS, () => !isSettled && stateOf(caller, 'paused') !== 'dead')
  expect(stateOf(caller, 'paused')).toBe('suspect')

  await inspector.kill()
  expect(await call).toBe(1)
  expect(await caller.callCb('users', 'get', [])).toBe(2)
  await until('the provider is alive again', () => stateOf(caller, 'paused') === 'alive')
}, 180_000)
