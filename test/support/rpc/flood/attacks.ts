/**
 * Builds the bytes that hostile clients send to a node's RPC port, one connection per attack. Some attacks never
 * complete the hello. The others complete it and then violate the protocol, exhaust a limit, or just cause work.
 * `program.ts` sends the bytes.
 */

import { concatBytes } from '../../../../src/base/bytes.ts'
import { type Random, randomInt } from '../../../../src/base/random.ts'
import { MsgpackCodec } from '../../../../src/rpc/codec/codec.ts'
import { encodeCredit, encodeRequestHead, NO_HEADERS } from '../../../../src/rpc/wire/envelope.ts'
import { FrameKind, MORE_FLAG, OWN_FEATURES } from '../../../../src/rpc/wire/frame.ts'
import { encodeHello } from '../../../../src/rpc/wire/hello.ts'
import { FRAME_BYTES_MAX } from '../../../../src/rpc/wire/limits.ts'
import { bodyOf, rawFrame } from './raw-frames.ts'

export interface Attack {
  readonly name: string
  /** The parts are written `everyMs` apart, or all at once if `everyMs` is absent. */
  readonly parts: readonly Uint8Array[]
  readonly everyMs?: number
  /** The number of hostile frames in the attack. */
  readonly frames: number
  /** The attacker keeps the connection open. */
  readonly staysOpen?: boolean
  /** The attacker never reads from the connection. */
  readonly neverReads?: boolean
}

export interface Target {
  readonly cluster: string
  readonly node: string
  readonly service: string
}

const MORE_BYTES = 65_536
const BURST = 200
const codec = new MsgpackCodec()

export class FloodAttacks {
  readonly #target: Target
  readonly #random: Random
  readonly #hello: Uint8Array

  constructor(target: Target, random: Random) {
    this.#target = target
    this.#random = random
    this.#hello = helloOf(target)
  }

  /** Returns one attack of each kind, with new random contents each time. */
  round(): Attack[] {
    return [
      this.#slowloris(),
      { name: 'half a hello', parts: [this.#hello.subarray(0, 20)], frames: 1, staysOpen: true },
      { name: 'nothing', parts: [], frames: 1, staysOpen: true },
      { name: 'a frame before the hello', parts: [rawFrame(FrameKind.ping, 0)], frames: 1 },
      { name: 'random bytes', parts: [this.#garbage()], frames: 1 },
      { name: 'another cluster', parts: [this.#otherHello()], frames: 1 },
      { name: 'a frame of 4 GiB', parts: [this.#hello, Uint8Array.of(0xff, 0xff, 0xff, 0xff, 3)], frames: 1 },
      this.#afterHello('a frame of 16 MiB that never comes', [truncatedFrame(16_000_000)], { staysOpen: true }),
      this.#afterHello(
        'deep nesting',
        this.#repeated(20, (id) => this.#request(id, 'echo', NESTED_ARRAYS)),
      ),
      this.#afterHello(
        'an array of millions',
        this.#repeated(20, (id) => this.#request(id, 'echo', HUGE_ARRAY)),
      ),
      this.#afterHello('one id twice', [this.#request(1, 'hold'), this.#request(1, 'hold')]),
      this.#afterHello('answers to nobody', [rawFrame(FrameKind.reply, 7), rawFrame(FrameKind.error, 8)]),
      this.#afterHello(
        'cancels',
        this.#repeated(BURST, (id) => rawFrame(FrameKind.cancel, id)),
      ),
      this.#afterHello(
        'pings, deaf',
        this.#repeated(BURST, (id) => rawFrame(FrameKind.ping, id)),
        { neverReads: true },
      ),
      this.#afterHello(
        'unknown kinds',
        this.#repeated(BURST, (id) => rawFrame(99, id)),
      ),
      this.#afterHello(
        'credit for nobody',
        this.#repeated(BURST, (id) => rawFrame(FrameKind.streamCredit, id, credit(1, 1))),
      ),
      this.#afterHello('credit without end', [
        this.#stream(1),
        rawFrame(FrameKind.streamCredit, 1, credit(0xffff_ffff, 1)),
      ]),
      this.#afterHello('items beyond credit', [this.#input(1), ...this.#repeated(3, () => item(1))]),
      this.#afterHello(
        'messages that never end',
        this.#repeated(16, (id) => fragment(id, MORE_BYTES)),
        { staysOpen: true },
      ),
      this.#afterHello(
        'too many of them',
        this.#repeated(17, (id) => fragment(id, 2_000)),
      ),
      this.#afterHello('crumbs', [fragment(1, 10)]),
      this.#afterHello(
        'calls of nothing',
        this.#repeated(BURST, (id) => this.#request(id, 'nothing')),
      ),
      this.#afterHello(
        'calls for ever',
        this.#repeated(BURST, (id) => this.#request(id, 'hold')),
        { staysOpen: true },
      ),
      this.#afterHello(
        'calls, deaf',
        this.#repeated(BURST, (id) => this.#request(id, 'big')),
        { neverReads: true, staysOpen: true },
      ),
      this.#afterHello(
        'streams for ever, deaf',
        this.#repeated(50, (id) => this.#stream(id)),
        { neverReads: true, staysOpen: true },
      ),
      {
        name: 'streams of long items, deaf',
        parts: [concatBytes([this.#hello, ...this.#repeated(5, (id) => this.#stream(id, 'vast'))])],
        frames: 5,
        staysOpen: true,
        neverReads: true,
      },
      this.#afterHello('a method number that was not named', [this.#numbered()]),
    ]
  }

  #afterHello(name: string, frames: readonly Uint8Array[], more: Partial<Attack> = {}): Attack {
    return { name, parts: [concatBytes([this.#hello, ...frames])], frames: frames.length, ...more }
  }

  #slowloris(): Attack {
    const parts = [...this.#hello].map((byte) => Uint8Array.of(byte))
    return { name: 'slowloris', parts, everyMs: 100, frames: 1, staysOpen: true }
  }

  #garbage(): Uint8Array {
    return Uint8Array.from({ length: 1 + randomInt(this.#random, 400) }, () => randomInt(this.#random, 256))
  }

  #otherHello(): Uint8Array {
    const other = this.#hello.slice()
    const at = other.indexOf(this.#target.cluster.charCodeAt(0), 30)
    other[at] = (other[at] ?? 0) ^ 1
    return other
  }

  #repeated(count: number, make: (id: number) => Uint8Array): Uint8Array[] {
    const first = 1 + randomInt(this.#random, 1_000_000)
    return Array.from({ length: count }, (_, i) => make(first + i))
  }

  #request(id: number, method: string, payload: Uint8Array = EMPTY_ARGS): Uint8Array {
    return this.#requestFrame(id, method, payload, {})
  }

  #stream(id: number, method = 'endless'): Uint8Array {
    return this.#requestFrame(id, method, EMPTY_ARGS, { stream: { items: 1_000, bytes: 1_000_000 } })
  }

  #input(id: number): Uint8Array {
    return this.#requestFrame(id, 'hold', codec.encode([null], 'args').slice(), { inputAt: 0 })
  }

  #numbered(): Uint8Array {
    const head = { cast: false, ttlMs: 1_000, methodId: 77, names: undefined, headers: NO_HEADERS }
    return rawFrame(
      FrameKind.request,
      1,
      concatBytes([bodyOf((writer) => encodeRequestHead(writer, head)), EMPTY_ARGS]),
    )
  }

  #requestFrame(
    id: number,
    method: string,
    payload: Uint8Array,
    streams: { readonly stream?: { readonly items: number; readonly bytes: number }; readonly inputAt?: number },
  ): Uint8Array {
    const names = { service: this.#target.service, method }
    const head = { cast: false, ttlMs: 30_000, methodId: 0xffff, names, headers: NO_HEADERS, ...streams }
    return rawFrame(FrameKind.request, id, concatBytes([bodyOf((writer) => encodeRequestHead(writer, head)), payload]))
  }
}

/** Builds a hello frame. */
function helloOf({ cluster, node }: Target): Uint8Array {
  const hello = {
    cluster,
    node: 'flooder',
    bootId: 'f',
    protocolMin: 1,
    protocolMax: 1,
    features: OWN_FEATURES,
    frameBytesMax: FRAME_BYTES_MAX,
    codec: 'msgpack',
    expectedNode: node,
    expectedBootId: '',
  }
  return rawFrame(
    FrameKind.hello,
    0,
    bodyOf((writer) => encodeHello(writer, hello)),
  )
}

const EMPTY_ARGS = Uint8Array.of(0x90)
/** MessagePack arrays, nested 10,000 levels deep. */
const NESTED_ARRAYS = new Uint8Array(10_000).fill(0x91)
/** The five-byte header of an array with 30 million elements. */
const HUGE_ARRAY = Uint8Array.of(0xdd, 0x01, 0xc9, 0xc3, 0x80)

function truncatedFrame(bytes: number): Uint8Array {
  const frame = rawFrame(FrameKind.request, 1, new Uint8Array(1_000))
  new DataView(frame.buffer, frame.byteOffset).setUint32(0, bytes, true)
  return frame
}

function fragment(id: number, bytes: number): Uint8Array {
  return rawFrame(FrameKind.request | MORE_FLAG, id, new Uint8Array(bytes))
}

function item(id: number): Uint8Array {
  return rawFrame(FrameKind.streamItem, id, Uint8Array.of(1))
}

function credit(items: number, bytes: number): Uint8Array {
  return bodyOf((writer) => encodeCredit(writer, { items, bytes }))
}
