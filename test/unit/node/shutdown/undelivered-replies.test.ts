/** How long a node that shuts down keeps the connection of a caller that may not have received its replies. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Client, ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

/** More than the kernel of a blocked caller is sure to accept. */
const LARGE_BYTES = 50_000
/** A shutdown that waits for nobody takes less than this. */
const PROMPT_MS = 3_000

let net: TestNetwork
let provider: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  provider = (await net.node()).on('fault', () => {})
  await provider.provide('files', { read: (bytes: number) => net.sleep(50).then(() => 'x'.repeat(bytes)) })
})
afterEach(() => net.close())

const read = (caller: Pick<Client, 'stub'>, bytes: number): Promise<string> =>
  caller.stub<{ read(bytes: number): string }>('files', { timeout: 120_000 }).read(bytes)

/** Returns a client that is frozen between its request and the reply. */
async function frozenCaller(): Promise<{ client: Client; reply: Promise<string> }> {
  const client = await net.client()
  const reply = read(client, LARGE_BYTES)
  reply.catch(() => {})
  await net.advance(25)
  net.freeze(client)
  return { client, reply }
}

async function durationOf(work: Promise<void>): Promise<number> {
  const startedAt = net.now()
  await net.run(work, { timeout: 300_000 })
  return net.now() - startedAt
}

it('a shutdown waits for a blocked caller, and ends as soon as that caller has read its reply', async () => {
  const { client, reply } = await frozenCaller()
  void net.sleep(5_000).then(() => net.thaw(client))
  expect(await durationOf(provider.shutdown({ drain: 20_000 }))).toBeCloseTo(5_000, -3)
  expect(await net.run(reply)).toHaveLength(LARGE_BYTES)
})

it.each([
  [8_000, 8_000],
  [120_000, 30_000],
  [Number.POSITIVE_INFINITY, 30_000],
])('with a drain of %d ms, a caller that stays blocked delays a shutdown by %d ms', async (drain, expectedMs) => {
  await frozenCaller()
  expect(await durationOf(provider.shutdown({ drain }))).toBeCloseTo(expectedMs, -3)
})

it('a close without a leave does not wait for a blocked caller', async () => {
  await frozenCaller()
  await net.advance(100)
  expect(await durationOf(provider.close())).toBeLessThan(PROMPT_MS)
})

it('a close after a rejoin does not use the drain time of the earlier leave', async () => {
  await net.run(provider.leave({ drain: 60_000 }))
  await net.run(provider.join([]))
  await provider.provide('files', { read: () => net.sleep(50).then(() => 'x'.repeat(LARGE_BYTES)) })
  await frozenCaller()
  await net.advance(100)
  expect(await durationOf(provider.close())).toBeLessThan(PROMPT_MS)
})

it.each<[string, number, (caller: ShoalNode) => unknown]>([
  ['is idle', LARGE_BYTES, () => {}],
  ['has crashed', LARGE_BYTES, (caller) => net.crash(caller)],
  ['is frozen after a small reply', 100, (caller) => net.freeze(caller)],
  [
    'was declared dead',
    LARGE_BYTES,
    async (caller) => {
      net.partition([caller])
      await net.until(() => provider.members().every(({ name, state }) => name !== caller.name || state === 'dead'))
    },
  ],
])('a shutdown does not wait for a node that %s', async (_state, bytes, change) => {
  const caller = (await net.node()).on('fault', () => {})
  await net.settled()
  await net.run(read(caller, bytes))
  await change(caller)
  expect(await durationOf(provider.shutdown({ drain: 20_000 }))).toBeLessThan(PROMPT_MS)
})

it('a shutdown does not wait for a client that has sent nothing for 30 s', async () => {
  await frozenCaller()
  await net.advance(30_000)
  expect(await durationOf(provider.shutdown({ drain: 20_000 }))).toBeLessThan(PROMPT_MS)
})
