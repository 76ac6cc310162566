/** How a method counts the affinity keys of its running calls. `test/sim/workloads` tests the effect on shedding. */
import { expect, it } from 'vitest'
import { currentCall } from '../../../../../src/index.ts'
import { BusyKeys } from '../../../../../src/rpc/serving/admission/busy-keys.ts'
import type { IncomingCall } from '../../../../../src/rpc/serving/incoming-call.ts'
import { createTestNetwork } from '../../../../../src/testing/index.ts'

it('a flood of new keys is quiet only until the average falls below four calls per key', () => {
  const keys = new BusyKeys()
  for (let count = 0; count < 100; count++) keys.running.add(0, 1)
  expect(keys.loadOf(0, 100)).toBe('busy')
  let admitted = 0
  while (admitted < 1_000 && keys.loadOf(admitted + 1, 100 + admitted) === 'quiet') keys.running.add(++admitted, 1)
  expect(admitted).toBe(33)
})

it('a surge of quiet keys does not make the admitted calls of a hot key time out', async () => {
  await using net = createTestNetwork()
  const node = (await net.node()).on('fault', () => {})
  let lock = Promise.resolve()
  const edit = (key: string): Promise<void> => {
    if (key !== 'hot') return net.sleep(100)
    lock = lock.then(() => net.sleep(100))
    return lock
  }
  await node.provide('rooms', { edit })
  const call = (key: string): Promise<string> =>
    node.callCb('rooms', 'edit', [key], { key, timeout: 3_000 }).then(
      () => 'ok',
      ({ code }) => code,
    )
  const hot: Promise<string>[] = []
  for (let tick = 0; tick < 600; tick++) {
    hot.push(call('hot'))
    if (tick % 5 === 0) void call(`idle-${tick}`)
    if (tick >= 300) for (const name of ['a', 'b', 'c']) void call(`${name}-${tick}`)
    await net.advance(50)
  }
  const duringSurge = (await net.run(Promise.all(hot))).slice(300)
  expect(duringSurge.filter((code) => code === 'DEADLINE_EXCEEDED').length).toBeLessThan(10)
  expect(duringSurge.filter((code) => code === 'ok').length).toBeGreaterThan(130)
})

it('a key is forgotten when its calls have succeeded, failed, timed out or begun to stream', async () => {
  await using net = createTestNetwork({ latencyMs: 1 })
  const [server, web] = [await net.node(), await net.node()]
  const seen: { keys: BusyKeys; keyHash: number }[] = []
  async function work(ms: number): Promise<void> {
    const { ticket, keyHash } = currentCall() as IncomingCall
    seen.push({ keys: ticket.methodLoad!.keys, keyHash: keyHash! })
    await net.sleep(ms)
    if (ms === 200) throw new Error('broken')
  }
  async function* feed(ms: number): AsyncGenerator<void> {
    yield await work(ms)
  }
  await server.provide('rooms', { work, feed })
  await net.settled()
  const options = { key: 'lobby', timeout: 500 }
  const read = async (items: AsyncIterable<unknown>): Promise<void> => {
    for await (const _ of items);
  }
  for (const caller of [server, web])
    for (const ms of [100, 200, 1_000])
      void Promise.allSettled([
        caller.callCb('rooms', 'work', [ms], options),
        read(caller.streamCb('rooms', 'feed', [ms], options)),
      ])
  const counts = (): number[] => seen.map(({ keys, keyHash }) => keys.running.of(keyHash))
  await net.advance(50)
  // The first call of each method ran alone, and is not counted.
  expect(counts()).toEqual(Array(12).fill(5))
  await net.advance(2_000)
  expect(counts()).toEqual(Array(12).fill(0))
  expect(seen.map(({ keys }) => keys.running.repeats)).toEqual(Array(12).fill(0))
})
