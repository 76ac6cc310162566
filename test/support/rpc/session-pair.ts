/** The client and server sides of one connection, joined by in-memory links whose bytes the test delivers by hand. */

import { concatBytes } from '../../../src/base/bytes.ts'
import { Counters } from '../../../src/base/counters.ts'
import type { RpcError } from '../../../src/base/errors.ts'
import type { CallRequest } from '../../../src/rpc/api/call-request.ts'
import { type ServerOptions, ServerSide } from '../../../src/rpc/channel/callee/server-side.ts'
import { RemoteAttempt } from '../../../src/rpc/channel/caller/attempt.ts'
import { type ClientOptions, type ClientOwner, ClientSide } from '../../../src/rpc/channel/caller/client-side.ts'
import { AnswerTimes } from '../../../src/rpc/channel/caller/liveness.ts'
import { UNLIMITED_SHARE } from '../../../src/rpc/channel/fair-share.ts'
import { type Flushable, Flusher } from '../../../src/rpc/channel/flusher.ts'
import { FrameWriter, type FrameWriterOptions } from '../../../src/rpc/channel/frame-writer.ts'
import type { Link, LinkHandler } from '../../../src/rpc/channel/socket.ts'
import { MsgpackCodec } from '../../../src/rpc/codec/codec.ts'
import { ByteWriter } from '../../../src/rpc/wire/bytes.ts'
import { FrameKind, HEAD_BYTES, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeHello, encodeWelcome, NOTHING_PROVEN } from '../../../src/rpc/wire/hello.ts'
import { FRAME_BYTES_MAX, type RpcLimits, resolveRpcLimits } from '../../../src/rpc/wire/limits.ts'
import { Memory } from '../../../src/rpc/wire/memory.ts'
import { Slabs } from '../../../src/rpc/wire/slabs.ts'
import { newBudget } from '../budgets.ts'
import { type ArrivedCall, ScriptedServices } from './scripted-services.ts'
import { withSent } from './sent-arguments.ts'

export interface StartedCall {
  readonly call: RemoteAttempt
  outcome?: { readonly value: unknown } | { readonly error: RpcError }
}

const CODEC = new MsgpackCodec()

/** Flushes only when the test asks for it. */
export class ManualFlusher extends Flusher {
  readonly #waiting = new Set<Flushable>()

  override soon(target: Flushable): void {
    this.#waiting.add(target)
  }

  override later(target: Flushable): void {
    this.#waiting.add(target)
  }

  flush(): void {
    const targets = [...this.#waiting]
    this.#waiting.clear()
    for (const target of targets) target.flush()
  }
}

/** A link that accepts every write at once and keeps the bytes for the test. */
export class ManualLink implements Link {
  unsent = 0
  sent = 0
  isOpen = true
  isReading = true
  address = '127.0.0.1:1'
  readonly flusher: ManualFlusher = new ManualFlusher()
  side: ClientSide | ServerSide | undefined
  #written: Uint8Array[] = []

  /** Flushes once and returns the bytes written since the last call. */
  take(): Uint8Array {
    this.flusher.flush()
    const bytes = concatBytes(this.#written)
    this.#written = []
    return bytes
  }

  /** The number of bytes that the side has buffered or written since the last `take`. */
  get pendingBytes(): number {
    const { unsentBytes = 0 } = this.side?.stats() ?? {}
    return this.#written.reduce((sum, { length }) => sum + length, unsentBytes - this.unsent)
  }

  write(bytes: Uint8Array): void {
    this.#written.push(new Uint8Array(bytes)) // copied, because the writer reuses its buffer
  }
  unsentBytes = (): number => this.unsent
  needsDrain = (): boolean => this.unsent > 0
  sentBytes = (): number => this.sent
  receivedBytes = (): number => 0
  remoteAddress = (): string => this.address
  pauseReading(): void {
    this.isReading = false
  }
  resumeReading(): void {
    this.isReading = true
  }
  end(): void {
    this.isOpen = false
  }
  destroy(): void {
    this.isOpen = false
  }
}

/** Creates a `FrameWriter` for this link. */
export function writerTo(link: Link, options: Partial<FrameWriterOptions> = {}): FrameWriter {
  const noCallbacks = { onFlushed() {}, onDrained() {}, onPeerRead() {} }
  const parts = { flusher: new Flusher(), slabs: new Slabs(), codec: {}, isLive: () => true }
  // No peer acknowledges the fragments of this writer, and its window does not apply while input is paused.
  const input = { isInputPaused: () => true, steadyNow: () => 0 }
  return new FrameWriter({ link, ...parts, ...input, ...noCallbacks, ...options }, 0)
}

export interface PairOptions {
  readonly owner?: Partial<ClientOwner>
  readonly caller?: Partial<ClientOptions>
  readonly callee?: Partial<ServerOptions>
  readonly callerLimits?: Partial<RpcLimits>
  readonly calleeLimits?: Partial<RpcLimits>
  /** The heap limit of each side. */
  readonly heapMib?: number
}

export class SessionPair {
  /** The clock of both sides. */
  now = 0
  readonly counters: Counters = new Counters()
  readonly services: ScriptedServices = new ScriptedServices()
  readonly arrived: readonly ArrivedCall[] = this.services.arrived
  readonly callerLink: ManualLink = new ManualLink()
  readonly calleeLink: ManualLink = new ManualLink()
  readonly callerMemory: Memory
  readonly calleeMemory: Memory
  readonly codec: MsgpackCodec = CODEC
  readonly caller: ClientSide
  readonly callee: ServerSide

  constructor({ owner, caller, callee, callerLimits, calleeLimits, heapMib }: PairOptions = {}) {
    const parts = ({ flusher }: ManualLink, [node, bootId]: [string, string], wanted: Partial<RpcLimits> = {}) => {
      const limits = resolveRpcLimits({ outgoingCallsMax: 1_000, incomingCallsMax: 1_000, ...wanted })
      const now = (): number => this.now
      const { codec, counters } = this
      const identity = { cluster: 'c', node, bootId }
      return {
        identity,
        codec,
        counters,
        limits,
        flusher,
        memory: new Memory(limits, newBudget(heapMib)),
        now,
        steadyNow: now,
      }
    }
    const callerParts = { ...parts(this.callerLink, ['n1', 'b1'], callerLimits), ...caller }
    const calleeParts = { ...parts(this.calleeLink, ['n2', 'b2'], calleeLimits), ...callee }
    this.callerMemory = callerParts.memory
    this.calleeMemory = calleeParts.memory
    const noCallbacks = {
      connectionReady() {},
      connectionLeaving() {},
      connectionUnresponsive() {},
      connectionStalled() {},
      connectionAnswered() {},
      connectionClosed() {},
      answerTimes: new AnswerTimes(),
    }
    this.caller = new ClientSide(
      {
        address: { host: '127.0.0.1', port: 1 },
        dial: () => this.callerLink,
        target: { node: 'n2', bootId: 'b2' },
        isOnlyCall: () => false,
        isBusy: () => false,
        onAnswer: () => {},
        ...callerParts,
      },
      { ...noCallbacks, ...owner },
    )
    this.callee = new ServerSide({
      open: (_handler: LinkHandler) => this.calleeLink,
      services: this.services,
      deadlines: { add() {}, remove() {} },
      proof: NOTHING_PROVEN,
      turns: { open: () => UNLIMITED_SHARE, begin() {}, end() {} },
      onRefused: ({ reason }) => calleeParts.counters.add(reason),
      requestSweep: () => {},
      onClosed: () => {},
      ...calleeParts,
    })
    this.callerLink.side = this.caller
    this.calleeLink.side = this.callee
  }

  handshake(): void {
    this.caller.handleOpen()
    this.deliver()
    this.answer()
  }

  /** Flushes the caller once and delivers the bytes to the callee. */
  deliver(now: number = this.now): void {
    this.now = now
    this.sendToCallee(this.callerLink.take())
  }

  /** Delivers these bytes to the callee. */
  sendToCallee(bytes: Uint8Array): void {
    this.callee.handleBytes(bytes, bytes.length)
  }

  /** Delivers bytes to the caller, by default those of one flush of the callee. */
  answer(bytes: Uint8Array = this.calleeLink.take()): void {
    this.caller.handleBytes(bytes, bytes.length)
  }

  /** Delivers a forged frame to the callee. */
  forge(kind: number, id: number, body: Uint8Array = new Uint8Array(0)): void {
    this.sendToCallee(rawFrame(kind, id, body))
  }

  /** Delivers a forged frame to the caller. */
  forgeAnswer(kind: number, id: number, body: Uint8Array = new Uint8Array(0)): void {
    this.answer(rawFrame(kind, id, body))
  }

  start(request: Partial<CallRequest> = {}, now = 0): StartedCall {
    const base = {
      service: 'users',
      method: 'get',
      args: [1],
      deadlineAt: 1_000,
      headers: undefined,
      signal: undefined,
      cast: false,
    }
    const owner = { begun: () => {}, settled: () => {}, runBatched: (end: () => void) => end() }
    const started: StartedCall = {
      call: new RemoteAttempt({ node: 'n2', bootId: 'b2' }, withSent({ ...base, ...request }), owner),
    }
    started.call.headers = request.headers
    started.call.setResolvers(
      (value) => {
        started.outcome = { value }
      },
      (error) => {
        started.outcome = { error }
      },
    )
    this.caller.send(started.call, this.codec.encode(started.call.request.args, 'args').slice(), now)
    return started
  }

  /** Starts a call whose result is a stream, and delivers it to the callee. */
  startStream(request: Partial<CallRequest> = {}): { readonly started: StartedCall; readonly taken: ArrivedCall } {
    const started = this.start({ stream: true, ...request })
    this.deliver()
    const taken = this.arrived.at(-1)
    if (taken === undefined) throw new Error('the callee did not take the call')
    return { started, taken }
  }
}

/** `CODE executed`, `ok` or `pending`. */
export function outcomeOf({ outcome }: StartedCall): string {
  if (outcome === undefined) return 'pending'
  return 'error' in outcome ? `${outcome.error.code} ${outcome.error.executed}` : 'ok'
}

export function creditBody(items: number, bytes: number): Uint8Array {
  const writer = new ByteWriter(8)
  writer.u32(items)
  writer.u32(bytes)
  return writer.bytes.slice(0, 8)
}

/** The hello of the caller `n1`. */
export function helloFrame(features: number = OWN_FEATURES): Uint8Array {
  const writer = new ByteWriter(256)
  encodeHello(writer, {
    cluster: 'c',
    node: 'n1',
    bootId: 'b1',
    protocolMin: 1,
    protocolMax: 1,
    features,
    frameBytesMax: FRAME_BYTES_MAX,
    codec: 'msgpack',
    expectedNode: 'n2',
    expectedBootId: 'b2',
  })
  return rawFrame(FrameKind.hello, 0, writer.bytes.slice(0, writer.length))
}

/** The welcome of the callee `n2`. */
export function welcomeFrame(features: number = OWN_FEATURES): Uint8Array {
  const writer = new ByteWriter(256)
  encodeWelcome(writer, { protocol: 1, features, frameBytesMax: FRAME_BYTES_MAX, node: 'n2', bootId: 'b2' })
  return rawFrame(FrameKind.welcome, 0, writer.bytes.slice(0, writer.length))
}

export function rawFrame(kind: number, id: number, body: Uint8Array = new Uint8Array(0)): Uint8Array {
  const writer = new ByteWriter(256)
  writer.u32(HEAD_BYTES + body.length)
  writer.u8(kind)
  writer.u32(id)
  writer.raw(body)
  return new Uint8Array(writer.bytes.subarray(0, writer.length))
}
