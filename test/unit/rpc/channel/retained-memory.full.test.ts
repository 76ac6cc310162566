/**
 * Checks that the budget accounts for the memory which a connection really retains, so that its limits bound memory.
 */
import { expect, it } from 'vitest'
import { FRAGMENT_BYTES_MIN, PARTIAL_MESSAGES_MAX, Reassembly } from '../../../../src/rpc/channel/reassembly.ts'
import { FrameKind, FrameReader, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { FRAME_BYTES_MAX } from '../../../../src/rpc/wire/limits.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'
import { FREE_BYTES_MAX, ReceiveSlabs } from '../../../../src/rpc/wire/slabs.ts'
import { heldBytes } from '../../../fuzz/allocation-gauge.ts'
import { rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'
import { until } from '../../../support/until.ts'

const CONNECTIONS = 40
const MIB = 1024 * 1024
/** The allowance for unrelated allocations. */
const SLACK = 2 * MIB

const bytesOf = (length: number) => ({ bytes: new Uint8Array(length), start: 0, end: length })
const reassemblies = (budget: ByteBudget, slabs = new ReceiveSlabs()): Reassembly[] =>
  Array.from({ length: CONNECTIONS }, () => new Reassembly({ frameBytesMax: FRAME_BYTES_MAX, budget, slabs }))
const addFragment = (to: Reassembly, id: number, length: number): unknown =>
  to.handle(FrameKind.request | MORE_FLAG, id, bytesOf(length), () => true)

/**
 * Checks that the memory which `hold` retains is charged to the budget, and is at most four times the bytes received.
 */
function expectCounted(budget: ByteBudget, receivedBytes: number, hold: () => unknown): void {
  const before = heldBytes()
  const kept = hold()
  const grown = heldBytes() - before
  expect(grown).toBeLessThan(budget.taken + SLACK)
  expect(budget.taken).toBeLessThanOrEqual(4 * receivedBytes)
  expect(kept).toBeDefined()
}

it('messages with one small fragment retain no large buffers', () => {
  const budget = new ByteBudget(1e9)
  expectCounted(budget, CONNECTIONS * PARTIAL_MESSAGES_MAX * FRAGMENT_BYTES_MIN, () => {
    const all = reassemblies(budget)
    for (const each of all) for (let id = 0; id < PARTIAL_MESSAGES_MAX; id++) addFragment(each, id, FRAGMENT_BYTES_MIN)
    return all
  })
})

it('the spare buffer of a finished message is charged to the budget and uses at most a quarter of it', async () => {
  const budget = new ByteBudget(40 * MIB)
  const before = heldBytes()
  const all = reassemblies(budget)
  for (const each of all) {
    for (let i = 0; i < 32; i++) expect(addFragment(each, 1, 65_536)).toBeUndefined()
    expect(each.handle(FrameKind.request, 1, bytesOf(1), () => true)).toMatchObject({ end: 2 * MIB + 1 })
  }
  // V8 frees array buffers in the background, so the memory may take a moment to drop.
  const show = (): unknown => ({ grown: heldBytes() - before, taken: budget.taken })
  const most = (): number => budget.taken + FREE_BYTES_MAX + SLACK
  await until('no more is held than counted, and free slabs', () => heldBytes() - before < most(), {
    show,
    within: 60_000,
  })
  expect(budget.taken).toBeLessThanOrEqual(10 * MIB)
  for (const each of all) each.clear()
  expect(budget.taken).toBe(0)
})

it('an incomplete frame is charged to the budget until it is complete or its connection closes', () => {
  const budget = new ByteBudget(1e9)
  const frame = rawFrame(FrameKind.request, 1, new Uint8Array(4_000_000))
  const readers = Array.from({ length: CONNECTIONS }, () => {
    return new FrameReader({ handleFrame: () => true }, FRAME_BYTES_MAX, budget)
  })
  expectCounted(budget, CONNECTIONS * 600_000, () => {
    for (const reader of readers) reader.push(frame.subarray(0, 600_000), 600_000)
    return readers
  })
  expect(budget.taken).toBeGreaterThanOrEqual(CONNECTIONS * 600_000)
  const [whole, ...cut] = readers
  whole?.push(frame.subarray(600_000), frame.length - 600_000)
  for (const reader of cut) reader.clear()
  expect(budget.taken).toBe(0)
})

it('fragmented one-way calls that were cancelled are not retained', async () => {
  const pair = new SessionPair()
  pair.handshake()
  const megabyte = { args: [new Uint8Array(MIB)], cast: true }
  const before = heldBytes()
  for (let i = 0; i < 80; i++) {
    const { call } = pair.start(megabyte)
    pair.caller.flushed()
    pair.caller.abort(call)
  }
  for (let i = 0; i < 3; i++) pair.deliver()
  await until('the requests are freed', () => heldBytes() - before < 30 * MIB, { within: 60_000 })
  expect(pair.caller.pendingCount).toBe(0)
})

it('unread stream items beyond the limit on decoded memory are retained only in encoded form', () => {
  const empties = new Array(10_000).fill({})
  const decodedItemBytes = 760_000
  const pair = new SessionPair({ heapMib: 32 })
  pair.handshake()
  const { output } = pair.startStream().taken.call
  output?.send(1)
  pair.answer()
  const before = heldBytes()
  let sent = 0
  for (; output !== undefined && output.ready() === undefined; sent++) {
    output.send([sent, empties])
    pair.answer()
  }
  expect(heldBytes() - before).toBeLessThan(7 * decodedItemBytes)
  expect(sent).toBeGreaterThan(10)
  expect(pair.callerMemory.budget.heldBy('unread stream items')).toBeGreaterThan(4 * decodedItemBytes)
})
