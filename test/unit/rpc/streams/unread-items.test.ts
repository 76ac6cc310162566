/**
 * Tests the memory limits for received items that have not been read, and what happens to a stream that exceeds them.
 */
import { describe, expect, it } from 'vitest'
import type { ReceivedItems } from '../../../../src/rpc/streams/received-items.ts'
import { findInput } from '../../../../src/rpc/streams/user-streams.ts'
import { FrameKind } from '../../../../src/rpc/wire/frame.ts'
import { outcomeOf, SessionPair, type StartedCall } from '../../../support/rpc/session-pair.ts'

const BUDGET_BYTES = 4_000_000
const LONG_BYTES = 400_000

/** Lets pending promises settle. */
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

function connectedPair(): SessionPair {
  const limits = { receivedBytesMax: BUDGET_BYTES }
  const pair = new SessionPair({ callerLimits: limits, calleeLimits: limits })
  pair.handshake()
  return pair
}

function readerOf({ outcome }: StartedCall): ReceivedItems {
  if (outcome === undefined || 'error' in outcome) throw new Error('the stream has not begun')
  return outcome.value as ReceivedItems
}

/** Delivers frames in both directions until neither side has anything to send. */
async function exchange(pair: SessionPair): Promise<void> {
  for (let quietRounds = 0; quietRounds < 3; quietRounds++) {
    pair.answer()
    pair.deliver()
    await settle()
    if (pair.calleeLink.pendingBytes > 0 || pair.callerLink.pendingBytes > 0) quietRounds = 0
  }
}

async function* items(sizes: readonly number[]): AsyncGenerator<Uint8Array> {
  for (const size of sizes) yield new Uint8Array(size)
}

describe('many slowly read streams of large items', () => {
  it('all make progress, although the budget cannot hold one item of each', async () => {
    const pair = connectedPair()
    const calls = Array.from({ length: 30 }, () => pair.startStream())
    const send = async (): Promise<void> => {
      for (const { taken } of calls) {
        const { output } = taken.call
        if (output?.ready() === undefined) output?.send(new Uint8Array(LONG_BYTES))
        await exchange(pair)
      }
    }
    await send()
    for (let round = 0; round < 3; round++) {
      for (const { started } of calls) {
        const next = readerOf(started).next()
        await exchange(pair)
        if (round > 0) await send()
        expect((await next).value).toHaveLength(LONG_BYTES)
      }
      await send()
    }
    expect([pair.caller.state, pair.caller.pendingCount, pair.counters.snapshot()]).toEqual(['ready', 30, {}])
  })
})

describe('a stream that receives a large item when the budget is exhausted', () => {
  it('fails with OVERLOADED and cancels its handler, without affecting other calls', async () => {
    const pair = connectedPair()
    const unrelated = pair.start()
    const calls = Array.from({ length: 12 }, () => pair.startStream())
    for (const size of [10, LONG_BYTES]) {
      for (const { taken } of calls) taken.call.output?.send(new Uint8Array(size))
      await exchange(pair)
    }
    const ended = calls.filter(({ taken }) => taken.cancelled.length > 0)
    expect([ended.length > 0, ended.length < calls.length]).toEqual([true, true])
    for (const { started } of ended)
      await expect(readerOf(started).next()).rejects.toMatchObject({ code: 'OVERLOADED', executed: 'yes' })
    expect([pair.caller.state, outcomeOf(unrelated)]).toEqual(['ready', 'pending'])
    expect(pair.counters.get('items-unread')).toBe(ended.length)
    for (const call of calls.filter((each) => !ended.includes(each))) {
      const reader = readerOf(call.started)
      expect([(await reader.next()).value, (await reader.next()).value]).toMatchObject([
        { length: 10 },
        { length: LONG_BYTES },
      ])
    }
  })

  it('fails with OVERLOADED for the handler if it is an upload, and the call keeps running', async () => {
    const pair = connectedPair()
    const calls = Array.from({ length: 12 }, () => {
      const input = findInput([items([10, LONG_BYTES, 10])])
      return pair.startStream({ stream: false, args: input?.others ?? [], input })
    })
    const inputs = calls.map(({ taken }) => taken.call.args[0] as ReceivedItems)
    for (const input of inputs) void input.next()
    await exchange(pair)
    const next = await Promise.allSettled(inputs.map((input) => input.next()))
    const failed = next.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []))
    expect([failed.length > 0, failed.length < calls.length]).toEqual([true, true])
    for (const error of failed) expect(error).toMatchObject({ code: 'OVERLOADED', executed: 'yes' })
    expect([pair.callee.state, pair.callee.stats().running]).toEqual(['serving', calls.length])
  })
})

describe('items that take much more memory when decoded', () => {
  const empties = new Array(10_000).fill({})
  const itemBytes = 760_000
  const count = 40

  it('are buffered decoded up to a limit, and in encoded form beyond it', async () => {
    const pair = new SessionPair({ heapMib: 32 })
    const decodedBytes = () => pair.callerMemory.budget.heldBy('unread stream items')
    pair.handshake()
    const { started, taken } = pair.startStream()
    taken.call.output?.send(1)
    await exchange(pair)
    for (let i = 0; i < count; i++) {
      if (taken.call.output?.ready() !== undefined) break
      taken.call.output?.send([i, empties])
      await exchange(pair)
    }
    expect(decodedBytes()).toBeLessThan(5.5 * itemBytes)
    expect(decodedBytes()).toBeGreaterThan(4 * itemBytes)
    const reader = readerOf(started)
    expect((await reader.next()).value).toBe(1)
    const read: unknown[] = []
    while (pair.callerMemory.received.taken > 0) read.push((await reader.next()).value)
    expect(read.length).toBeGreaterThan(10)
    expect(JSON.stringify(read)).toBe(JSON.stringify(read.map((_, i) => [i, empties])))
    expect(decodedBytes()).toBe(0)
  })
})

it('the buffered items of an ended stream are charged until they are read or the call ends', async () => {
  const pair = new SessionPair()
  pair.handshake()
  const calls = [1, 2].map(() => {
    const input = findInput([items([10, LONG_BYTES])])
    return pair.startStream({ stream: false, args: input?.others ?? [], input, deadlineAt: 100_000 })
  })
  const inputs = calls.map(({ taken }) => taken.call.args[0] as ReceivedItems)
  for (const input of inputs) void input.next()
  await exchange(pair)
  for (const { started } of calls) pair.forge(FrameKind.streamEnd, started.call.id)
  pair.callee.sweep(0)
  pair.callee.sweep(10_000) // releases the spare reassembly buffer
  expect(pair.calleeMemory.received.taken).toBeGreaterThan(2 * LONG_BYTES)
  await inputs[0]?.next()
  expect(pair.calleeMemory.received.taken).toBeLessThan(1.1 * LONG_BYTES)
  calls[1]?.taken.settle({ ok: true, value: undefined })
  expect(pair.calleeMemory.received.taken).toBe(0)
})
