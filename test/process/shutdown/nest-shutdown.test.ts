/** Tests `closeOnSignal` together with NestJS's `enableShutdownHooks()` in real processes. */
import { symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
  await symlink(join(built.home, 'node_modules/@nestjs'), join(built.home, '../@nestjs'))
})

afterAll(() => built?.remove())

const PROLOGUE = `
import { setTimeout as sleep } from 'node:timers/promises'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { closeOnSignal, createNode } from 'shoal'
const say = (line) => process.stdout.write(line + '\\n')
const options = { cluster: 'nest', bind: '127.0.0.1:0' }
const other = await createNode(options)
await other.provide('log', { say })
const node = await createNode({ ...options, seeds: [other.address] })
await node.waitForServices(['log'])
let handleInit = () => {}
class App {
  onModuleInit() { return handleInit() }
  onModuleDestroy() { say('database closed') }
  async onApplicationShutdown(signal) {
    await sleep(600) // longer than the time in which a repeated signal counts as a duplicate
    await node.callCb('log', 'say', ['hook called another node after ' + signal], { timeout: 60_000 })
  }
}
Module({})(App)
const app = await NestFactory.create(App, { logger: false })
`

const HOOKS = ['database closed', 'hook called another node after SIGTERM']
const SHOAL = 'closeOnSignal(node, { server: app.getHttpServer(), drain: 60_000 })'
const run = (source: string) => built.run('mjs', `${PROLOGUE}${source}`, { limitMs: 60_000 })

it.each([
  [`app.enableShutdownHooks(); ${SHOAL}`, 'SIGTERM'],
  [`${SHOAL}; app.enableShutdownHooks()`, 'SIGTERM'],
  [`${SHOAL}; app.enableShutdownHooks([], { useProcessExit: true })`, 0],
  ['closeOnSignal(node, { exit: false, drain: 60_000 }); app.enableShutdownHooks()', 'SIGTERM'],
])("running calls finish first, and then Nest's hooks: %s", async (setup, exit) => {
  const { code, signal, stdout, stderr } = await run(`
await app.listen(0, '127.0.0.1')
${setup}
const slow = async () => {
  process.kill(process.pid, 'SIGTERM')
  await sleep(200)
  say('call finished')
}
await node.provide('jobs', { slow }, { stop: () => say('stop hook') })
await node.callCb('jobs', 'slow', [], { timeout: 60_000 })
`)
  expect({ exit: signal ?? code, stderr }).toEqual({ exit, stderr: '' })
  expect(stdout.trim().split('\n')).toEqual(['call finished', 'stop hook', ...HOOKS])
})

it('the hooks of an application that was already closed do not run again', async () => {
  const { signal, stdout } = await run(`
${SHOAL}
await app.enableShutdownHooks().init()
await app.close('SIGTERM')
process.kill(process.pid, 'SIGTERM')
`)
  expect({ signal, lines: stdout.trim().split('\n') }).toEqual({ signal: 'SIGTERM', lines: HOOKS })
})

it('the process exits if the signal keeps the application from finishing its start', async () => {
  const { signal, stderr } = await run(`
${SHOAL}
handleInit = async () => {
  process.kill(process.pid, 'SIGTERM')
  while (other.members().every(({ state }) => state !== 'left')) await sleep(10)
  await node.provide('late', {})
}
await app.enableShutdownHooks().init()
`)
  expect({ signal, stderr }).toEqual({ signal: 'SIGTERM', stderr: '' })
})
