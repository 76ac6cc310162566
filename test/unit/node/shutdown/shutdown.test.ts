import { afterEach, beforeEach, expect, it } from 'vitest'
import { createTestNetwork, type ShoalNode, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
let server: ShoalNode
let client: ShoalNode
let stops: number

beforeEach(async () => {
  net = createTestNetwork()
  stops = 0
  server = await net.node({ name: 'server' })
  client = await net.node({ name: 'client' })
  await server.provide('jobs', { run: (ms: number) => net.sleep(ms).then(() => 'done') }, { stop: () => void stops++ })
  await net.settled()
})
afterEach(() => net.close())

function stateOfServer(): string | undefined {
  return client.members().find(({ name }) => name === 'server')?.state
}

it('shutdown waits for in-flight calls as long as drain says, leaves the cluster and closes the node', async () => {
  const call = client.callCb('jobs', 'run', [8_000])
  await net.advance(100)
  await net.run(server.shutdown({ drain: 10_000 }))
  expect(await call).toBe('done')
  expect([stateOfServer(), server.health().live]).toEqual(['left', false])
})

it('shutdown can be called concurrently and on a closed node, and runs the stop hook once', async () => {
  await net.run(Promise.all([server.shutdown(), server.shutdown()]))
  await net.run(server.shutdown())
  expect([stops, stateOfServer(), server.health().live]).toEqual([1, 'left', false])
})

it('shutdown resolves when close is called during the leave', async () => {
  client.callCb('jobs', 'run', [8_000]).catch(() => {})
  await net.advance(100)
  const shutdown = server.shutdown()
  await net.advance(100)
  await net.run(Promise.all([shutdown, server.close()]))
  expect([stops, server.health().live]).toEqual([1, false])
})

it('shutdown closes the node and rejects if an option is invalid', async () => {
  await expect(net.run(server.shutdown({ drain: -1 }))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect([stops, server.health().live]).toEqual([1, false])
})

it('shutdown closes the node and rejects if leave fails', async () => {
  const failure = new Error('leave failed')
  server.leave = () => Promise.reject(failure)
  await expect(net.run(server.shutdown())).rejects.toBe(failure)
  expect(server.health().live).toBe(false)
})

it.each([
  [undefined, [0, 3, 6, 7]],
  ['parallel', [0, 0, 0, 0]],
] as const)('with stopHooks: %s, four stop hooks of 3 s start after %j s', async (stopHooks, expected) => {
  const node = await net.node(stopHooks === undefined ? {} : { stopHooks })
  const startedAt: number[] = []
  let finished = 0
  const stop = async (): Promise<void> => {
    startedAt.push(net.now())
    await net.sleep(3_000)
    finished++
  }
  for (const name of ['a', 'b', 'c', 'd']) await node.provide(name, {}, { stop })
  await net.run(node.shutdown())
  expect(startedAt.map((at) => Math.round((at - Math.min(...startedAt)) / 1_000))).toEqual(expected)
  expect(finished).toBe(4)
})

it('waits for the one-way calls of parallel stop hooks', async () => {
  const node = await net.node({ stopHooks: 'parallel' })
  let isWritten = false
  await node.provide('ledger', { write: () => node.clock.sleep(500).then((hasSlept) => (isWritten = hasSlept)) })
  const stop = (): Promise<unknown> => net.sleep(100).then(() => node.callCb('ledger', 'write', [], { timeout: 0 }))
  await node.provide('orders', {}, { stop })
  await net.run(node.shutdown())
  expect(isWritten).toBe(true)
})

it('rejects an unknown value of stopHooks', async () => {
  await expect(net.node({ stopHooks: 'together' as never })).rejects.toThrow(/stopHooks must be .*'parallel'/)
})

it('a join that waits for a leave rejects with CLOSED if the node closes in the meantime', async () => {
  const shutdown = server.shutdown()
  const join = server.join([client.address]).catch((error: unknown) => error)
  await net.run(Promise.all([shutdown, server.close()]))
  expect(await net.run(join)).toMatchObject({ code: 'CLOSED' })
})
