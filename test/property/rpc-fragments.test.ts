import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { Reassembly } from '../../src/rpc/channel/reassembly.ts'
import { FrameKind, FrameReader, MORE_FLAG } from '../../src/rpc/wire/frame.ts'
import { ByteBudget } from '../../src/rpc/wire/memory.ts'
import { ReceiveSlabs } from '../../src/rpc/wire/slabs.ts'
import { ManualLink, writerTo } from '../support/rpc/session-pair.ts'
import { TEST_SEED } from '../support/suite-size.ts'

const seed = TEST_SEED

const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('reply' as const), length: fc.integer({ min: 0, max: 300_000 }) }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('item' as const),
      id: fc.integer({ min: 1, max: 3 }),
      length: fc.integer({ min: 0, max: 200_000 }),
    }),
  },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('flush' as const), backlogged: fc.boolean() }) },
)

const PATTERN = Uint8Array.from({ length: 400_000 }, (_, i) => (i * 7 + (i >> 8) * 13) & 0xff)

/** Returns bytes that differ by offset, so that misplaced data is detected. */
function pattern(offset: number, length: number): Uint8Array {
  return PATTERN.subarray(offset * 101, offset * 101 + length)
}

/** Converts bytes to a string, which is faster to compare. */
function text(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

it(`messages arrive intact and streams in order under any fragmentation and interleaving (SEED=${seed})`, async () => {
  let cutCount = 0
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 24 }), fc.integer({ min: 700, max: 90_000 }), (steps, chunk) => {
      const link = new ManualLink()
      const writer = writerTo(link, { flusher: link.flusher })
      const sent = new Map<string, string[]>()
      const came = new Map<string, string[]>()
      const put = (to: Map<string, string[]>, key: string, bytes: Uint8Array): void => {
        to.set(key, [...(to.get(key) ?? []), text(bytes)])
      }
      const budget = new ByteBudget(1e9)
      const reassembly = new Reassembly({ frameBytesMax: 1e9, budget, slabs: new ReceiveSlabs() })
      const reader = new FrameReader(
        {
          handleFrame(kind, id, body) {
            if (kind >= MORE_FLAG) cutCount++
            const whole = reassembly.handle(kind, id, body, () => true)
            if (typeof whole === 'string') throw new Error(whole)
            if (whole !== undefined) {
              put(came, `${kind} ${id}`, whole.bytes.subarray(whole.start, whole.end))
            }
            return true
          },
        },
        1e9,
      )
      const flush = (): boolean => {
        writer.scheduleFlush(false)
        const bytes = link.take()
        // Reuse one buffer for all chunks, as a socket does.
        const buffer = Buffer.alloc(chunk)
        for (let at = 0; at < bytes.length; at += chunk) {
          const length = Math.min(chunk, bytes.length - at)
          buffer.set(bytes.subarray(at, at + length))
          expect(reader.push(buffer, length)).toBeUndefined()
        }
        return bytes.length > 0
      }
      let nextId = 100
      steps.forEach((each, index) => {
        if (each.kind === 'flush') {
          link.unsent = each.backlogged ? 1 : 0
          if (!each.backlogged) writer.handleDrain(0)
          flush()
        } else if (each.kind === 'reply') {
          const body = pattern(index, each.length)
          const id = nextId++
          put(sent, `${FrameKind.reply} ${id}`, body)
          writer.closeWith(writer.openFrame(FrameKind.reply, id, body.length), body)
        } else {
          const body = pattern(index, each.length)
          put(sent, `${FrameKind.streamItem} ${each.id}`, body)
          writer.streamFrame(FrameKind.streamItem, each.id, body)
        }
      })
      link.unsent = 0
      writer.handleDrain(0)
      while (flush());
      expect([...came.keys()].sort()).toEqual([...sent.keys()].sort())
      for (const [key, bodies] of sent) {
        expect(came.get(key)?.length).toBe(bodies.length)
        expect(
          came.get(key)?.every((body, i) => body === bodies[i]),
          key,
        ).toBe(true)
      }
      reassembly.sweep(0)
      reassembly.sweep(10_000)
      expect([writer.unsentBytes(), budget.taken, reassembly.size]).toEqual([0, 0, 0])
    }),
    { numRuns: 60, seed },
  )
  expect(cutCount).toBeGreaterThan(100)
})
