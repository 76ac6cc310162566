/** Tests how the window of a stream adapts to a simulated link with a given round-trip time and bandwidth. */
import { describe, expect, it } from 'vitest'
import { ReceivedItems } from '../../../../src/rpc/streams/received-items.ts'
import { type InitialWindow, StreamWindow, windowFor } from '../../../../src/rpc/streams/stream-window.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'

const ITEM_BYTES = 16_384

interface SimulatedLink {
  readonly tripMs: number
  readonly bytesPerMs: number
  /** The bytes per ms that the sender produces, if it is slower than the link. */
  readonly producedPerMs?: number
  readonly first?: InitialWindow
  readonly mayHold?: (bytes: number) => boolean
}

/** Returns the window after many round trips with a reader that consumes everything at once. */
function windowOver({
  tripMs,
  bytesPerMs,
  producedPerMs = Infinity,
  first = windowFor(0),
  mayHold = () => true,
}: SimulatedLink) {
  let now = 0
  let isAsked = false
  const ping = (): void => {
    isAsked = true
  }
  const window = new StreamWindow(first, { now: () => now, ping })
  window.noteCreditGranted()
  for (let trip = 0; trip < 100; trip++) {
    // Data beyond the link's capacity is queued, which lengthens the round trip.
    const sent = Math.min(window.bytes, window.items * ITEM_BYTES, producedPerMs * tripMs)
    for (let bytes = 0; bytes < sent; bytes += ITEM_BYTES) window.noteItem(ITEM_BYTES)
    now += Math.max(tripMs, sent / bytesPerMs)
    if (isAsked) window.handlePong(mayHold)
    isAsked = false
  }
  return window
}

describe('the window of a stream', () => {
  it.each([
    [80, 6_000],
    [250, 6_000],
    [20, 100_000],
  ])(
    'grows to between one and four times the bandwidth-delay product of %i ms and %i bytes per ms',
    (tripMs, bytesPerMs) => {
      const held = tripMs * bytesPerMs
      const { bytes } = windowOver({ tripMs, bytesPerMs })
      expect(bytes).toBeGreaterThanOrEqual(held)
      expect(bytes).toBeLessThanOrEqual(4 * held)
    },
  )

  it('has an upper limit, and does not grow with low latency, a slow sender or no memory', () => {
    const long = { tripMs: 500, bytesPerMs: 1_000_000 }
    const first = windowFor(0)
    expect(windowOver(long)).toMatchObject({ bytes: 64 * first.bytes, items: 64 * first.items })
    for (const line of [
      { ...long, tripMs: 1 },
      { ...long, producedPerMs: 100 },
      { ...long, mayHold: () => false },
    ])
      expect(windowOver(line)).toMatchObject({ bytes: first.bytes, items: first.items })
  })

  it('keeps the item count that a contract sets', () => {
    expect(windowOver({ tripMs: 500, bytesPerMs: 1_000_000, first: windowFor(0, 20) }).items).toBe(20)
  })

  it.each<[string, (items: ReceivedItems) => unknown]>([
    ['its reader stops', (items) => items.return()],
    ['the stream ends', (items) => items.end()],
    ['the stream is aborted', (items) => items.abort(new Error('cut'))],
    ['its call ends', (items) => items.releaseBudget()],
  ])('releases its memory when %s', async (_when, end) => {
    let now = 0
    const budget = new ByteBudget(1e9)
    const granted: number[] = []
    const items = new ReceivedItems({
      window: windowFor(0),
      path: { now: () => now, ping: () => {} },
      isGranted: true,
      budget,
      grant: ({ bytes }) => granted.push(bytes),
      onStopped: () => {},
    })
    const read = async (): Promise<void> => {
      for (let i = 0; i < 8; i++) items.push(i, ITEM_BYTES)
      for (let i = 0; i < 8; i++) await items.next()
    }
    await read()
    await read()
    now += 100
    items.handlePong()
    expect(granted.at(-1)).toBe(windowFor(0).bytes)
    expect(budget.taken).toBe(windowFor(0).bytes)
    end(items)
    expect(budget.taken).toBe(0)
    items.handlePong()
    expect(budget.taken).toBe(0)
  })
})
