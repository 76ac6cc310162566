/** Tests that a callee which sends valid frames in an abusive way cannot harm the caller or its other calls. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Candidate } from '../../../src/rpc/api/directory.ts'
import { FrameKind } from '../../../src/rpc/wire/frame.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { ScriptedCallee } from '../../support/rpc/scripted-callee.ts'
import { rawFrame } from '../../support/rpc/session-pair.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
let hostile: ScriptedCallee
let candidate: Candidate

beforeEach(async () => {
  hostile = await ScriptedCallee.listen('hostile')
  candidate = { node: 'hostile', bootId: 'boot-hostile', address: `127.0.0.1:${hostile.port}`, local: false }
})

afterEach(() => Promise.all([hostile.close(), testbed.close()]))

it('does not buffer pongs for a callee that sends pings and reads nothing', async () => {
  const { peers } = testbed.caller()
  const [pings, bytesMin] = [Buffer.concat(new Array(30_000).fill(rawFrame(FrameKind.ping, 1))), 16_000_000]
  hostile.onRequest(() => {
    const { socket } = hostile
    socket.pause()
    const pour = (): void => {
      while (socket.writable && socket.write(pings));
    }
    socket.on('drain', pour)
    pour()
  })
  const held = peers.attempt(candidate, request('hold')).catch(() => {})
  const connection = () => peers.stats().peers[0]?.connections[0]
  await until('the pings are read', () => (connection()?.receivedBytes ?? 0) > bytesMin, {
    within: 60_000,
    show: () => peers.stats(),
  })
  expect(connection()?.unsentBytes).toBeLessThan(1_000_000)
  expect(peers.stats().drops['pongs-unread']).toBeGreaterThan(0)
  await Promise.all([peers.close(), held])
})

it('stops dialling a callee that sends going-away after every call, before other connections are evicted', async () => {
  const honest = await testbed.callee()
  const { peers } = testbed.caller({ outgoingConnectionsMax: 10 })
  await peers.attempt(honest.candidate, request('echo'))
  hostile.onRequest((id) => hostile.goAway(id))
  const held: Promise<unknown>[] = []
  const left = (): number =>
    peers
      .stats()
      .peers.flatMap(({ connections }) => connections)
      .filter(({ state }) => state === 'leaving').length
  while (held.length < 8) {
    held.push(peers.attempt(candidate, request('hold')).catch(() => {}))
    await until('it has gone', () => left() === held.length)
  }
  for (let i = 0; i < 3; i++)
    await expect(peers.attempt(candidate, request('hold'))).rejects.toMatchObject({
      code: 'UNREACHABLE',
      executed: 'no',
    })
  expect([peers.stats().connections, honest.server.stats().connections.length]).toEqual([9, 1])
  await Promise.all([peers.close(), ...held])
})
