/** Feeds randomly corrupted byte streams to both sides of a connection. */

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { concatBytes } from '../../../src/base/bytes.ts'
import { Counters } from '../../../src/base/counters.ts'
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import type { ServerSide } from '../../../src/rpc/channel/callee/server-side.ts'
import type { ClientSide } from '../../../src/rpc/channel/caller/client-side.ts'
import { PlainCodec } from '../../../src/rpc/codec/codec.ts'
import { ByteWriter } from '../../../src/rpc/wire/bytes.ts'
import { encodeErrorHead, encodeRequestHead, NO_HEADERS } from '../../../src/rpc/wire/envelope.ts'
import { FrameKind, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeHello, encodeWelcome } from '../../../src/rpc/wire/hello.ts'
import { FRAME_BYTES_MAX, resolveRpcLimits } from '../../../src/rpc/wire/limits.ts'
import { Memory } from '../../../src/rpc/wire/memory.ts'
import { newBudget } from '../budgets.ts'
import { TEST_SEED } from '../suite-size.ts'
import { ScriptedServices } from './scripted-services.ts'
import { rawFrame, SessionPair } from './session-pair.ts'

const seed = TEST_SEED
const codec = new PlainCodec()
/** The long string makes the codec bundle it and the strings after it. The objects are sent as records. */
const bundledPayload = new PlainCodec({}, 2)
  .encodeAs('records', ['x'.repeat(96), ...new Array(3).fill({ name: 'Zoë' })], 'args')
  .slice()
const memory = new Memory(resolveRpcLimits({}), newBudget())

export function fuzzConnections(count: number): void {
  describe('corrupted input', () => {
    // Half of the inputs cause an error, and capturing their stack traces would take most of the time.
    const limit = Error.stackTraceLimit
    beforeAll(() => {
      Error.stackTraceLimit = 0
    })
    afterAll(() => {
      Error.stackTraceLimit = limit
    })

    it(`${count} byte streams to a callee end in a served call or a counted reason (SEED=${seed})`, () => {
      const random = seededRandom(seed + 1)
      const counters = new Counters()
      let served = 0
      for (let i = 0; i < count; i++) {
        const session = callee(counters, () => served++)
        feed(callerStream(random), random, (chunk) => session.handleBytes(chunk, chunk.length))
        session.handleClose(undefined)
      }
      const reasons = counters.snapshot()
      expect(served).toBeGreaterThan(count / 60)
      for (const reason of [
        'no-hello',
        'bad-hello',
        'wrong-node',
        'bad-request',
        'unexpected-frame',
        'frame-too-large',
      ])
        expect(reasons[reason], reason).toBeGreaterThan(count / 3_000)
    })

    it(`${count} byte streams to a caller never throw (SEED=${seed})`, () => {
      const random = seededRandom(seed + 2)
      const counters = new Counters()
      let ready = 0
      for (let i = 0; i < count; i++) {
        const session = caller(counters)
        feed(calleeStream(random), random, (chunk) => session.handleBytes(chunk, chunk.length))
        if (session.state === 'ready' || session.state === 'leaving') ready++
        session.handleClose(undefined)
      }
      const reasons = counters.snapshot()
      expect(ready).toBeGreaterThan(count / 60)
      for (const reason of ['bad-welcome', 'unexpected-frame', 'late-reply', 'frame-too-large'])
        expect(reasons[reason], reason).toBeGreaterThan(count / 3_000)
    })
  })
}

function mutated(bytes: Uint8Array, random: Random): Uint8Array {
  switch (randomInt(random, 6)) {
    case 0:
      return bytes.slice(0, randomInt(random, bytes.length + 1))
    case 1:
      return Uint8Array.from({ length: randomInt(random, 40) }, () => randomInt(random, 256))
    case 2: {
      // Prepend nested containers with false sizes.
      const lie = Array.from({ length: 1 + randomInt(random, 90) }, () => 0x80 + randomInt(random, 32))
      return Uint8Array.from([...lie, ...bytes])
    }
    default: {
      const copy = Uint8Array.from(bytes)
      for (let flips = randomInt(random, 4); flips >= 0 && copy.length > 0; flips--) {
        const at = randomInt(random, copy.length)
        copy[at] = random() < 0.5 ? randomInt(random, 256) : (copy[at] ?? 0) ^ (1 << randomInt(random, 8))
      }
      return copy
    }
  }
}

function body(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(64)
  write(writer)
  return writer.bytes.slice(0, writer.length)
}

const identity = { cluster: 'c', node: 'n1', bootId: 'b1' }
const helloBody = body((writer) =>
  encodeHello(writer, {
    ...identity,
    protocolMin: 1,
    protocolMax: 1,
    features: OWN_FEATURES,
    frameBytesMax: FRAME_BYTES_MAX,
    codec: 'msgpack',
    expectedNode: 'n2',
    expectedBootId: 'b2',
  }),
)
const requestWith = (payload: Uint8Array): Uint8Array =>
  body((writer) => {
    const names = { service: 's', method: 'm' }
    encodeRequestHead(writer, { cast: false, ttlMs: 9, methodId: 0, names, headers: NO_HEADERS })
    writer.raw(payload)
  })
const requestBody = requestWith(codec.encode([1, { a: 2 }], 'args'))
const bundledRequestBody = requestWith(bundledPayload)
const welcomeBody = body((writer) =>
  encodeWelcome(writer, {
    protocol: 1,
    features: OWN_FEATURES,
    frameBytesMax: FRAME_BYTES_MAX,
    node: 'n2',
    bootId: 'b2',
  }),
)
const errorBody = body((writer) => encodeErrorHead(writer, { code: 'REMOTE', executed: 'yes', message: 'x' }))

/** Returns a known kind half of the time, because a random byte is rarely a known kind. */
function randomKind(random: Random): number {
  const known = Object.values(FrameKind)
  return random() < 0.5 ? (known[randomInt(random, known.length)] ?? 0) : randomInt(random, 256)
}

/** Encodes frames in a plausible order, and occasionally corrupts the body, kind or length of one. */
function damagedFrames(parts: readonly (readonly [kind: number, body: Uint8Array])[], random: Random): Uint8Array {
  return concatBytes(
    parts.map(([kind, bytes]) => {
      const body = random() < 0.25 ? mutated(bytes, random) : bytes
      const frame = rawFrame(random() < 0.05 ? randomKind(random) : kind, 1 + randomInt(random, 3), body)
      if (random() < 0.03) new DataView(frame.buffer, frame.byteOffset).setUint32(0, randomInt(random, 2 ** 32), true)
      return frame
    }),
  )
}

function callerStream(random: Random): Uint8Array {
  const rest = [
    [FrameKind.request, requestBody],
    [FrameKind.cancel, new Uint8Array(0)],
    [FrameKind.ping, new Uint8Array(0)],
    [FrameKind.request, bundledRequestBody],
  ] as const
  return damagedFrames([[FrameKind.hello, helloBody], ...rest.slice(randomInt(random, 4))], random)
}

function calleeStream(random: Random): Uint8Array {
  const rest = [
    [FrameKind.reply, random() < 0.5 ? bundledPayload : codec.encode(1, 'result').slice()],
    [FrameKind.error, errorBody],
    [FrameKind.goingAway, Uint8Array.of(1, 0, 0, 0)],
    [FrameKind.pong, new Uint8Array(0)],
  ] as const
  return damagedFrames([[FrameKind.welcome, welcomeBody], ...rest.slice(randomInt(random, 4))], random)
}

/** Delivers the stream in chunks of random size. */
function feed(stream: Uint8Array, random: Random, take: (chunk: Uint8Array) => void): void {
  let at = 0
  while (at < stream.length) {
    const end = at + 1 + randomInt(random, 60)
    take(stream.subarray(at, end))
    at = end
  }
}

function callee(counters: Counters, onCall: () => void): ServerSide {
  const services = new ScriptedServices(({ call, settle }) => {
    onCall()
    if (call.args.length % 2 === 0) settle({ ok: true, value: call.args })
  })
  const calleeLimits = { frameBytesMax: 65_536, incomingCallsMax: 2 }
  return new SessionPair({ callee: { counters, services, memory, codec }, calleeLimits }).callee
}

function caller(counters: Counters): ClientSide {
  return new SessionPair({ caller: { counters, memory, codec }, callerLimits: { frameBytesMax: 65_536 } }).caller
}
