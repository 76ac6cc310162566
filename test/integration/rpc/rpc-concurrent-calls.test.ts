/** Runs concurrent calls and streams of all kinds and sizes on one connection, in plaintext and encrypted. */

import { describe, expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { Rpc } from '../../../src/rpc/index.ts'
import { newBudget } from '../../support/budgets.ts'
import { directoryOf } from '../../support/rpc/rpc-fakes.ts'
import { TEST_SEED } from '../../support/suite-size.ts'

const SEED = TEST_SEED
const CALLS = 250
const LANES = 100
const timeout = 300_000

const methods = {
  later: async (value: unknown) => {
    await new Promise((resolve) => setImmediate(resolve))
    return value
  },
  big: (length: number) => 'x'.repeat(length),
  items: async function* (count: number, length: number) {
    for (let i = 0; i < count; i++) yield [i, 'y'.repeat(length)]
  },
  twice: async function* (input: AsyncIterable<readonly [number, string]>) {
    for await (const [i, text] of input) yield [i, text + text]
  },
  count: async (input: AsyncIterable<unknown>) => {
    let count = 0
    for await (const _ of input) count++
    return count
  },
}

async function* numbered(count: number, length: number): AsyncGenerator<readonly [number, string]> {
  for (let i = 0; i < count; i++) yield [i, 'w'.repeat(length)]
}

async function lengths(items: AsyncIterable<unknown>): Promise<string> {
  let [count, length] = [0, 0]
  for await (const item of items) {
    const [i, text] = item as readonly [number, string]
    if (i !== count++) return `item ${i} in place of ${count - 1}`
    length += text.length
  }
  return `${count} items, ${length}`
}

describe.each([
  ['plaintext', undefined],
  ['keys', [new Uint8Array(32).fill(7)]],
] as const)('many concurrent calls on one connection (%s)', (_, keys) => {
  it(`each get their own complete result (SEED=${SEED})`, async () => {
    const random = seededRandom(SEED)
    const identity = (node: string) => {
      return { cluster: 'crowd', node, bootId: `boot-${node}`, bind: { host: '127.0.0.1', port: 0 }, keys }
    }
    const callee = new Rpc({ budget: newBudget(), ...identity('callee'), directory: directoryOf({}) })
    callee.services.provide('s', { methods, admission: () => 'running' })
    const { port } = await callee.listen()
    const candidate = { node: 'callee', bootId: 'boot-callee', address: `127.0.0.1:${port}`, local: false }
    const caller = new Rpc({ budget: newBudget(), ...identity('caller'), directory: directoryOf({ s: [candidate] }) })
    const kinds: readonly (() => Promise<readonly [got: unknown, expected: unknown]>)[] = [
      async () => {
        const bytes = new Uint8Array(randomInt(random, 400_000)).fill(5)
        const back = (await caller.calls.callCb('s', 'later', [bytes], { timeout })) as Uint8Array
        return [Buffer.compare(back, bytes), 0]
      },
      async () => {
        const length = randomInt(random, 200_000)
        return [((await caller.calls.callCb('s', 'big', [length], { timeout })) as string).length, length]
      },
      async () => {
        const [count, length] = [randomInt(random, 200), randomInt(random, 20_000)]
        const items = caller.calls.streamCb('s', 'items', [count, length], { timeout })
        return [await lengths(items), `${count} items, ${count * length}`]
      },
      async () => {
        const [count, length] = [randomInt(random, 100), randomInt(random, 20_000)]
        const items = caller.calls.streamCb('s', 'twice', [numbered(count, length)], { timeout })
        return [await lengths(items), `${count} items, ${count * length * 2}`]
      },
      async () => {
        const count = randomInt(random, 300)
        return [await caller.calls.callCb('s', 'count', [numbered(count, 3_000)], { timeout }), count]
      },
      async () => [await caller.calls.callCb('s', 'later', ['small'], { timeout }), 'small'],
    ]
    let left = CALLS
    const lane = async (): Promise<void> => {
      while (left-- > 0) {
        const [got, expected] = await kinds[randomInt(random, kinds.length)]!()
        expect(got).toEqual(expected)
      }
    }
    try {
      await Promise.all(Array.from({ length: LANES }, lane))
      const all = Array.from({ length: 10_000 }, (_, i) => caller.calls.callCb('s', 'later', [i], { timeout }))
      expect(await Promise.all(all)).toEqual(all.map((_, i) => i))
      expect(callee.stats().handlers.inFlight).toBe(0)
      // Healthy traffic can cause these two: credit that crosses the end of its stream, and a stream's ping that arrives
      // while the replies fill the socket.
      const { 'late-credit': _late, 'pongs-unread': _unread, ...drops } = callee.stats().server.drops
      expect(drops).toEqual({})
    } finally {
      await Promise.all([caller.close(), callee.close()])
    }
  })
})
