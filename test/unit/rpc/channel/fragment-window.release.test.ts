/** The window for unacknowledged fragments, between both sides of a connection over a simulated link. */

import { describe, expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { FRAGMENT_BYTES } from '../../../../src/rpc/channel/fragment-queue.ts'
import { FragmentWindow, WINDOW_FRAGMENTS_MAX } from '../../../../src/rpc/channel/fragment-window.ts'
import { FrameKind, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import {
  type ManualLink,
  outcomeOf,
  type PairOptions,
  rawFrame,
  SessionPair,
  type StartedCall,
} from '../../../support/rpc/session-pair.ts'
import { cases, itInFullSuite, TEST_SEED } from '../../../support/suite-size.ts'

const seed = TEST_SEED
const MIB = 1_048_576
const TICK_MS = 0.25
const PATTERN = Uint8Array.from({ length: 8 * MIB }, (_, i) => i + (i >> 16))
const NO_DEADLINE = 1e9

/** One direction of a link. Like a kernel with large buffers, it accepts everything that is written. */
class Direction {
  /** The receiver reads nothing before this time. */
  blockedUntil = 0
  readonly #chunks: { readonly bytes: Uint8Array; readonly arrivesAt: number }[] = []
  #freeAt = 0

  carry(from: ManualLink, now: number, { rttMs, bytesPerMs }: Path): void {
    for (let bytes = from.take(); bytes.length > 0; bytes = from.take()) {
      this.#freeAt = Math.max(this.#freeAt, now) + bytes.length / bytesPerMs
      this.#chunks.push({ bytes, arrivesAt: this.#freeAt + rttMs / 2 })
    }
  }

  deliver(to: ManualLink, now: number): void {
    while (to.isReading && now >= this.blockedUntil && (this.#chunks[0]?.arrivesAt ?? Infinity) <= now) {
      const { bytes } = this.#chunks.shift()!
      to.side?.handleBytes(bytes, bytes.length)
    }
  }
}

interface Path {
  rttMs: number
  bytesPerMs: number
}

/** A connection whose callee answers each call with as many bytes as the first argument says. */
class Scene {
  readonly pair: SessionPair
  readonly path: Path
  readonly up = new Direction()
  readonly down = new Direction()
  /** How often the callee has stopped reading because of its waiting replies. */
  pauses = 0
  #answered = 0

  constructor(path: Path, options?: PairOptions) {
    this.path = path
    this.pair = connectedPair(options)
  }

  call(upBytes: number, downBytes: number): StartedCall {
    return this.pair.start({ args: [downBytes, PATTERN.subarray(0, upBytes)], deadlineAt: NO_DEADLINE }, this.pair.now)
  }

  tick(): void {
    const { pair, path, up, down } = this
    pair.now += TICK_MS
    up.deliver(pair.calleeLink, pair.now)
    for (const { call, settle } of pair.arrived.slice(this.#answered)) {
      expect(isPattern(call.args[1])).toBe(true)
      settle({ ok: true, value: PATTERN.subarray(0, call.args[0] as number) })
    }
    if (!pair.calleeLink.isReading) this.pauses++
    this.#answered = pair.arrived.length
    down.deliver(pair.callerLink, pair.now)
    up.carry(pair.callerLink, pair.now, path)
    down.carry(pair.calleeLink, pair.now, path)
  }

  /** Runs until the call has succeeded, and returns how long that took. */
  finish(call: StartedCall, eachTick = (): void => {}): number {
    const startedAt = this.pair.now
    while (call.outcome === undefined && this.pair.now < startedAt + 20_000) {
      eachTick()
      this.tick()
    }
    expect(outcomeOf(call)).toBe('ok')
    return this.pair.now - startedAt
  }
}

function isPattern(value: unknown): boolean {
  return value instanceof Uint8Array && Buffer.compare(value, PATTERN.subarray(0, value.length)) === 0
}

function connectedPair(options?: PairOptions): SessionPair {
  const pair = new SessionPair(options)
  pair.handshake()
  return pair
}

/** Flushes until nothing more is written, and returns the number of whole fragments that were. */
function fragmentsFrom(link: ManualLink): number {
  let bytes = 0
  for (let length = link.take().length; length > 0; length = link.take().length) bytes += length
  return Math.floor(bytes / FRAGMENT_BYTES)
}

const ackBody = (count: number): Uint8Array => Uint8Array.of(count, 0, 0, 0)

describe.each(['request', 'reply'])('a large %s', (kind) => {
  const send = (scene: Scene, bytes: number) => (kind === 'request' ? scene.call(bytes, 0) : scene.call(0, bytes))
  const idealMs = ({ rttMs, bytesPerMs }: Path, bytes: number): number => rttMs + bytes / bytesPerMs

  it('delays small calls on a slow link by a fraction of its size, and still fills the link', () => {
    const scene = new Scene({ rttMs: 2, bytesPerMs: 10_000 })
    const large = send(scene, 8 * MIB)
    const latencies: number[] = []
    while (large.outcome === undefined) latencies.push(scene.finish(scene.call(0, 0)))
    expect(Math.max(...latencies)).toBeLessThan(idealMs(scene.path, 16 * FRAGMENT_BYTES))
    expect(idealMs(scene.path, 8 * MIB) / scene.pair.now).toBeGreaterThan(0.9)
  })

  it.each(cases([], [1, 50]))('fills a link with a round trip of %d ms once the window has grown', (rttMs) => {
    const scene = new Scene({ rttMs, bytesPerMs: 250_000 })
    scene.finish(send(scene, 8 * MIB))
    expect(idealMs(scene.path, 8 * MIB) / scene.finish(send(scene, 8 * MIB))).toBeGreaterThan(0.9)
  })

  itInFullSuite('fills a link whose round trip has become longer', () => {
    const scene = new Scene({ rttMs: 1, bytesPerMs: 100_000 })
    scene.finish(send(scene, 4 * MIB))
    scene.path.rttMs = 50
    scene.finish(send(scene, 8 * MIB))
    expect(idealMs(scene.path, 8 * MIB) / scene.finish(send(scene, 8 * MIB))).toBeGreaterThan(0.9)
  })

  itInFullSuite('fills the link to a busy receiver that reads only every 5 ms', () => {
    const scene = new Scene({ rttMs: 0, bytesPerMs: 100_000 })
    const direction = kind === 'request' ? scene.up : scene.down
    const block = (): void => {
      if (scene.pair.now >= direction.blockedUntil) direction.blockedUntil = scene.pair.now + 5
    }
    scene.finish(send(scene, 8 * MIB), block)
    const ms = scene.finish(send(scene, 8 * MIB), block)
    expect(idealMs({ ...scene.path, rttMs: 5 }, 8 * MIB) / ms).toBeGreaterThan(0.85)
  })
})

itInFullSuite(
  `every call ends and every fragment is acknowledged under cancellation, pauses and shutdown (SEED=${seed})`,
  () => {
    const random = seededRandom(seed)
    const seen = { ok: 0, cancelled: 0, refused: 0, pauses: 0, discarded: 0 }
    for (let round = 0; round < 12; round++) {
      const path = { rttMs: 20 * random() ** 2, bytesPerMs: 20_000 + randomInt(random, 200_000) }
      const scene = new Scene(path, { calleeLimits: { unsentBytesMax: MIB } })
      const { pair } = scene
      const size = (): number => randomInt(random, random() < 0.5 ? 100 : MIB)
      const calls = new Map<StartedCall, number>()
      for (let tick = 0; tick < 600; tick++) {
        if (random() < 0.04) {
          const downBytes = size()
          calls.set(scene.call(size(), downBytes), downBytes)
        }
        const victim = [...calls.keys()][randomInt(random, calls.size)]
        if (random() < 0.03 && victim !== undefined) pair.caller.abort(victim.call)
        if (random() < 0.01) (random() < 0.5 ? scene.up : scene.down).blockedUntil = pair.now + 20 * random()
        scene.tick()
      }
      const isShutdown = round % 2 === 1
      if (isShutdown) pair.callee.goAway()
      // This call needs the whole window of both sides, unless the callee refuses it.
      calls.set(scene.call(MIB, MIB), MIB)
      while (pair.caller.pendingCount > 0 && pair.now < 20_000) scene.tick()
      for (const [call, downBytes] of calls) {
        if (call.outcome !== undefined && 'value' in call.outcome) {
          expect([isPattern(call.outcome.value), (call.outcome.value as Uint8Array).length]).toEqual([true, downBytes])
          seen.ok++
        } else if (outcomeOf(call).startsWith('CANCELLED')) seen.cancelled++
        else {
          expect([outcomeOf(call), isShutdown]).toEqual(['UNAVAILABLE no', true])
          seen.refused++
        }
      }
      while (!isShutdown && pair.callee.isSending() && pair.now < 20_000) scene.tick()
      expect(pair.now).toBeLessThan(20_000)
      const { 'late-piece': discarded = 0, 'bad-fragment-ack': badAcks } = pair.counters.snapshot()
      expect(badAcks).toBeUndefined()
      seen.pauses += scene.pauses
      seen.discarded += discarded
    }
    for (const [name, count] of Object.entries(seen)) expect(count, name).toBeGreaterThan(0)
  },
)

describe('a full window', () => {
  const large = { args: [PATTERN.subarray(0, MIB)], deadlineAt: NO_DEADLINE }

  function pairWithLargeReply(options?: PairOptions): SessionPair {
    const pair = connectedPair(options)
    pair.start({ deadlineAt: NO_DEADLINE })
    pair.deliver()
    pair.arrived[0]?.settle({ ok: true, value: PATTERN.subarray(0, MIB) })
    return pair
  }

  it('is not opened by an empty, malformed or excessive acknowledgement, which is counted', () => {
    const pair = connectedPair()
    pair.start(large)
    expect(fragmentsFrom(pair.callerLink)).toBe(2)
    for (const body of [ackBody(0), ackBody(3), Uint8Array.of(1)]) pair.forgeAnswer(FrameKind.fragmentAck, 0, body)
    expect([fragmentsFrom(pair.callerLink), pair.counters.snapshot()]).toEqual([0, { 'bad-fragment-ack': 3 }])
    pair.forgeAnswer(FrameKind.fragmentAck, 0, ackBody(1))
    expect(fragmentsFrom(pair.callerLink)).toBe(1)
  })

  it('is lifted a second after the last small message, and applies again after the next one', () => {
    const pair = connectedPair()
    pair.start(large)
    pair.caller.sweep(0)
    expect(fragmentsFrom(pair.callerLink)).toBe(2)
    pair.now = 1_000
    pair.forgeAnswer(FrameKind.fragmentAck, 0, ackBody(1))
    expect(fragmentsFrom(pair.callerLink)).toBe(14)
    pair.start(large)
    pair.start()
    expect(fragmentsFrom(pair.callerLink)).toBe(0)
  })

  it('is lifted for a callee that acknowledges nothing, and applies again after an acknowledgement', () => {
    const pair = connectedPair()
    pair.start(large)
    expect(fragmentsFrom(pair.callerLink)).toBe(2)
    for (; pair.now <= 2_000; pair.now += 500) pair.caller.sweep(pair.now)
    const rest = fragmentsFrom(pair.callerLink)
    expect(rest).toBeGreaterThan(10)
    pair.forgeAnswer(FrameKind.fragmentAck, 0, ackBody(rest))
    pair.start()
    pair.start(large)
    expect(fragmentsFrom(pair.callerLink)).toBeLessThanOrEqual(4)
  })

  it('leaves the reply for a stalled caller to the kernel, and keeps the connection', () => {
    const pair = pairWithLargeReply()
    let fragments = 0
    for (; pair.now <= 100_000; pair.now += 1_000) {
      pair.callee.sweep(pair.now)
      fragments += fragmentsFrom(pair.calleeLink)
    }
    expect(fragments).toBeGreaterThan(10)
    expect(pair.counters.snapshot()).toEqual({})
    expect(pair.calleeLink.isOpen).toBe(true)
  })

  it('does not hold back a callee that stops reading because too many replies are waiting', () => {
    const pair = pairWithLargeReply({ calleeLimits: { unsentBytesMax: 1.5 * MIB } })
    pair.start()
    pair.deliver()
    expect(fragmentsFrom(pair.calleeLink)).toBe(2)
    pair.arrived[1]?.settle({ ok: true, value: PATTERN.subarray(0, MIB) })
    expect(pair.calleeLink.isReading).toBe(false)
    fragmentsFrom(pair.calleeLink)
    expect(pair.calleeLink.isReading).toBe(true)
  })

  it('keeps a callee that shuts down waiting until the last fragment is acknowledged', () => {
    const pair = pairWithLargeReply()
    for (let turn = 0; turn < 100 && pair.caller.pendingCount > 0; turn++) {
      pair.deliver()
      pair.answer()
      pair.answer()
    }
    expect([pair.callee.stats().unsentBytes, pair.callee.isSending()]).toEqual([0, true])
    pair.deliver()
    expect(pair.callee.isSending()).toBe(false)
  })
})

it('a caller whose socket is full acknowledges discarded fragments later, in one frame', () => {
  const pair = connectedPair()
  pair.callerLink.unsent = 1
  for (let i = 0; i < 200; i++) pair.forgeAnswer(FrameKind.reply | MORE_FLAG, 7)
  expect(pair.callerLink.take()).toHaveLength(0)
  pair.callerLink.unsent = 0
  pair.caller.handleDrain()
  expect([...pair.callerLink.take()]).toEqual([...rawFrame(FrameKind.fragmentAck, 0, ackBody(200))])
})

it.each([
  [0.2, 2],
  [50, WINDOW_FRAGMENTS_MAX],
])('with a constant round trip of %d ms, the window reaches %d fragments', (rttMs, expected) => {
  const window = new FragmentWindow()
  let count = 0
  for (let round = 0; round < 20; round++) {
    for (count = 0; !window.isFull; count++) window.noteSent(round * rttMs)
    window.handleAck(count, (round + 1) * rttMs)
  }
  expect(count).toBe(expected)
})
