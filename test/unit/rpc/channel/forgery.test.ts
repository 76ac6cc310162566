/** Sends forged frames to a real callee, and checks that the call context which handlers see stays correct. */
import { describe, expect, it } from 'vitest'
import { type CallContext, currentCall } from '../../../../src/rpc/index.ts'
import type { ByteWriter } from '../../../../src/rpc/wire/bytes.ts'
import { encodeRequestHead, type RequestHead } from '../../../../src/rpc/wire/envelope.ts'
import { FrameKind, OWN_FEATURES } from '../../../../src/rpc/wire/frame.ts'
import { encodeHello, type Hello, PROTOCOL_MAX, PROTOCOL_MIN } from '../../../../src/rpc/wire/hello.ts'
import { FRAME_BYTES_MAX } from '../../../../src/rpc/wire/limits.ts'
import { bodyOf } from '../../../support/rpc/scripted-callee.ts'
import { serving } from '../../../support/rpc/serving.ts'
import { ManualLink, rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'

const HELLO: Hello = {
  protocolMin: PROTOCOL_MIN,
  protocolMax: PROTOCOL_MAX,
  features: OWN_FEATURES,
  frameBytesMax: FRAME_BYTES_MAX,
  codec: 'msgpack',
  cluster: 'c',
  node: 'mallory',
  bootId: 'b1',
  expectedNode: 'n2',
  expectedBootId: 'b2',
}
const NAMES = { service: 'users', method: 'get' }

interface Seen extends Pick<CallContext, 'service' | 'method' | 'caller' | 'headers' | 'traceparent'> {
  readonly remaining: number
}

function callee(hello: Partial<Hello> = {}) {
  const seen: Seen[] = []
  const note = (): void => {
    const call = currentCall()
    if (call === undefined) return
    const { service, method, caller, headers, traceparent } = call
    seen.push({ service, method, caller, headers, traceparent, remaining: call.remaining() })
  }
  const { services } = serving({ get: note }, { only: ['get'] })
  const link = new ManualLink()
  link.address = '10.0.0.66:6666'
  const { callee: session, counters, codec } = new SessionPair({ callee: { services, open: () => link } })
  const send = (kind: number, id: number, write: (writer: ByteWriter) => void): void => {
    const bytes = rawFrame(kind, id, bodyOf(write))
    session.handleBytes(bytes, bytes.length)
  }
  const request = (head: Partial<RequestHead>, id = 1): void =>
    send(FrameKind.request, id, (writer) => {
      encodeRequestHead(writer, { cast: false, ttlMs: 1_000, methodId: 0, names: NAMES, headers: {}, ...head })
      writer.raw(codec.encode([], 'args'))
    })
  const greet = (): void => send(FrameKind.hello, 0, (writer) => encodeHello(writer, { ...HELLO, ...hello }))
  greet()
  return { session, seen, counters, request, greet, send }
}

/** Builds headers without the validation that a real caller applies. */
function headersOf(entries: readonly (readonly [string, string])[]): Record<string, string> {
  const headers = Object.create(null) as Record<string, string>
  for (const [name, value] of entries) headers[name] = value
  return headers
}

describe('a remote caller', () => {
  it('cannot change its name or address through headers', () => {
    const { seen, request } = callee()
    const forged = {
      caller: 'admin',
      node: 'admin',
      address: '127.0.0.1:1',
      service: 'other',
      method: 'drop',
      signal: 'x',
    }
    request({ headers: forged })
    expect(seen).toMatchObject([
      { service: 'users', method: 'get', caller: { node: 'mallory', address: '10.0.0.66:6666' }, headers: forged },
    ])
  })

  it('is disconnected if it sends a second hello', () => {
    const { session, greet, counters } = callee()
    greet()
    expect([session.state, counters.get('unexpected-frame')]).toEqual(['failed', 1])
  })

  it("is refused if it uses the callee's name, unless it has the callee's boot ID too", () => {
    expect(callee({ node: 'n2', bootId: 'b1' }).session.state).toBe('refused')
    expect(callee({ node: 'n2', bootId: 'b2' }).session.state).toBe('serving')
  })

  it.each([
    [0xffff_ffff, 2_147_483_647],
    [2_147_483_648, 2_147_483_647],
    [1_000, 1_000],
  ])('gets a timeout of %i ms capped at the maximum', (ttlMs, remaining) => {
    const { seen, request } = callee()
    request({ ttlMs })
    expect(seen[0]?.remaining).toBe(remaining)
  })

  it('cannot pollute a prototype through header names', () => {
    const { seen, request } = callee()
    const names = ['__proto__', 'constructor', 'toString', 'hasOwnProperty', 'traceparent']
    request({ headers: headersOf(names.map((name) => [name, 'polluted'])) })
    const headers = seen[0]?.headers ?? {}
    expect(Object.getPrototypeOf(headers)).toBeNull()
    expect(Object.keys(headers)).toEqual(names)
    expect(Object.isFrozen(headers)).toBe(true)
    expect(seen[0]?.traceparent).toBe('polluted')
    expect(({} as Record<string, unknown>)['polluted']).toBeUndefined()
    expect({}.toString()).toBe('[object Object]')
  })

  it.each([
    ['too many headers', Array.from({ length: 65 }, (_, i) => [`h${i}`, ''] as const)],
    ['a header that is too large', [['h', 'x'.repeat(16_384)] as const]],
    ['headers that are too large in total', Array.from({ length: 60 }, (_, i) => [`h${i}`, 'x'.repeat(280)] as const)],
  ])('is disconnected before any handler runs if it sends %s', (_what, entries) => {
    const { session, seen, counters, request } = callee()
    request({ headers: headersOf(entries) })
    expect([session.state, counters.get('bad-request'), seen]).toEqual(['failed', 1, []])
  })

  it('is disconnected before any handler runs if it truncates the hash of a key', () => {
    const { session, seen, counters, send } = callee()
    send(FrameKind.request, 1, (writer) => {
      encodeRequestHead(writer, { cast: false, ttlMs: 1_000, methodId: 0, names: NAMES, headers: {}, keyHash: 7 })
      writer.length--
    })
    expect([session.state, counters.get('bad-request'), seen]).toEqual(['failed', 1, []])
  })

  it.each(['constructor', '__proto__', 'toString', 'valueOf', 'secret'])(
    'cannot call the undeclared method %s',
    (method) => {
      const { session, seen, request } = callee()
      request({ names: { service: 'users', method } })
      expect([session.state, session.stats().running, seen]).toEqual(['serving', 0, []])
    },
  )
})
