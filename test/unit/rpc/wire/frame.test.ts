import { describe, expect, it } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { FrameKind, FrameReader } from '../../../../src/rpc/wire/frame.ts'
import { FRAME_BYTES_MAX, HELLO_BYTES_MAX } from '../../../../src/rpc/wire/limits.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'
import { rawFrame } from '../../../support/rpc/session-pair.ts'

interface Seen {
  readonly kind: number
  readonly id: number
  readonly body: readonly number[]
}

function collector(frameBytesMax = FRAME_BYTES_MAX, goOn: (seen: Seen) => boolean = () => true) {
  const frames: Seen[] = []
  const reader = new FrameReader(
    {
      handleFrame(kind, id, { bytes, start, end }) {
        frames.push({ kind, id, body: [...bytes.subarray(start, end)] })
        return goOn(frames.at(-1)!)
      },
    },
    frameBytesMax,
  )
  return { frames, reader }
}

const frame = (kind: number, id: number, body: readonly number[]): Uint8Array =>
  rawFrame(kind, id, Uint8Array.from(body))

const three = [frame(1, 7, [1, 2, 3]), frame(4, 0xffff_fffe, []), frame(3, 1, Array(40).fill(9))]
const stream = concatBytes(three)
const expected: Seen[] = [
  { kind: 1, id: 7, body: [1, 2, 3] },
  { kind: 4, id: 0xffff_fffe, body: [] },
  { kind: 3, id: 1, body: Array(40).fill(9) },
]

describe('the frame reader', () => {
  it('reads the same frames whatever two points the stream is split at', () => {
    for (let first = 0; first <= stream.length; first++) {
      for (let second = first; second <= stream.length; second++) {
        const { frames, reader } = collector()
        for (const part of [stream.slice(0, first), stream.slice(first, second), stream.slice(second)])
          expect(reader.push(part, part.length)).toBeUndefined()
        expect(frames).toEqual(expected)
        expect(reader.bufferedBytes()).toBe(0)
      }
    }
  })

  it('refuses a length that is too large or too small as soon as its four bytes have arrived', () => {
    for (const [announced, fault] of [
      [HELLO_BYTES_MAX + 1, 'frame-too-large'],
      [0xffff_ffff, 'frame-too-large'],
      [4, 'frame-too-short'],
      [0, 'frame-too-short'],
    ] as const) {
      const head = Uint8Array.of(announced & 255, (announced >>> 8) & 255, (announced >>> 16) & 255, announced >>> 24)
      for (const cut of [0, 1, 2, 3]) {
        const { reader } = collector(HELLO_BYTES_MAX)
        expect(reader.push(head.subarray(0, cut), cut)).toBeUndefined()
        expect(reader.push(head.subarray(cut), 4 - cut)).toBe(fault)
        expect(reader.bufferedBytes()).toBe(0)
      }
    }
  })

  it('allocates no memory for an announced length before the bytes arrive', () => {
    const head = Uint8Array.of(0, 0, 0, 1, 3, 1, 0, 0, 0)
    const before = process.memoryUsage().arrayBuffers
    const readers = Array.from({ length: 64 }, () => collector().reader)
    for (const reader of readers) expect(reader.push(head, head.length)).toBeUndefined()
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(64 * 400_000)
    expect(readers.every((reader) => reader.bufferedBytes() === head.length)).toBe(true)
  })

  it('applies a new size limit from the next frame on', () => {
    const frames: number[] = []
    const reader: FrameReader = new FrameReader(
      {
        handleFrame(kind) {
          frames.push(kind)
          reader.setFrameBytesMax(100)
          return true
        },
      },
      8,
    )
    const bytes = concatBytes([frame(1, 0, [1]), frame(3, 1, Array(90).fill(0)), frame(3, 2, Array(96).fill(0))])
    expect(reader.push(bytes, bytes.length)).toBe('frame-too-large')
    expect(frames).toEqual([1, 3])
  })

  it('ignores everything after the sink has stopped it', () => {
    const { frames, reader } = collector(FRAME_BYTES_MAX, () => false)
    expect(reader.push(stream, stream.length)).toBeUndefined()
    expect(reader.push(stream, stream.length)).toBeUndefined()
    expect(frames).toEqual([expected[0]])
    expect(reader.bufferedBytes()).toBe(0)
  })
})

it('a frame that exceeds the budget is refused and its memory is released', () => {
  const budget = new ByteBudget(1_000_000)
  const reader = new FrameReader({ handleFrame: () => true }, FRAME_BYTES_MAX, budget)
  const frame = rawFrame(FrameKind.request, 1, new Uint8Array(8_000_000))
  const faults: unknown[] = []
  for (let at = 0; at < frame.length; at += 65_536) {
    const part = frame.subarray(at, at + 65_536)
    faults.push(reader.push(part, part.length))
  }
  expect(faults.filter((fault) => fault !== undefined)).toEqual(['too-many-bytes-held'])
  expect([budget.taken, reader.bufferedBytes()]).toEqual([0, 0])
})
