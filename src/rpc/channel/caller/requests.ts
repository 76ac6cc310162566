/** The caller's messages on a connection: it writes the hello and the requests, and checks the welcome. */
import type { RpcError } from '../../../base/errors.ts'
import { NAME_BYTES_MAX } from '../../../base/names.ts'
import { depthOf, outerMethodsOf, reliesOnContractOf } from '../../api/call-request.ts'
import type { PayloadCodec } from '../../codec/codec.ts'
import { detailsFromPayload } from '../../codec/remote-payload.ts'
import type { Span } from '../../wire/bytes.ts'
import { type Credit, decodeErrorHead, encodeRequestHead, NO_HEADERS, type ReceivedHead } from '../../wire/envelope.ts'
import { Feature, FrameKind, HEAD_BYTES, OWN_FEATURES } from '../../wire/frame.ts'
import { HEADERS_LIMIT, headersFit, tryHeadersBytes } from '../../wire/headers.ts'
import {
  decodeWelcome,
  encodeHello,
  featureMismatch,
  PROTOCOL_MAX,
  PROTOCOL_MIN,
  type Refusal,
  type RpcIdentity,
  type Welcome,
} from '../../wire/hello.ts'
import type { RpcLimits } from '../../wire/limits.ts'
import { INLINE_METHOD, OutgoingMethods } from '../../wire/method-table.ts'
import type { FrameWriter } from '../frame-writer.ts'
import type { RemoteAttempt } from './attempt.ts'

const TTL_MS_MAX = 0xffff_ffff
/** An upper bound on the size of flags, TTL, method number, both names, initial credit and stream argument position. */
const HEAD_BYTES_MAX = 8 + 2 * (2 + NAME_BYTES_MAX) + 8 + 1
/** The size of the hash of an affinity key, or of an outer method. */
const HASH_BYTES = 4

/** The code and message with which a refused call fails. */
export type RequestRefusal = Pick<RpcError, 'code' | 'message'> & { readonly reason?: string | undefined }

/** Why a request cannot be sent to a peer that reads frames of at most `frameBytesMax` bytes; `undefined` if it can. */
export function requestRefusal(
  { request, headers }: RemoteAttempt,
  payloadBytes: number,
  frameBytesMax: number,
): RequestRefusal | undefined {
  const versionBytes = request.compatibleWith === undefined ? 0 : 2 + 3 * request.compatibleWith.length
  const hashesBytes = HASH_BYTES * (depthOf(request) + (request.keyHash === undefined ? 0 : 1))
  const bytesLeft = frameBytesMax - HEAD_BYTES - HEAD_BYTES_MAX - versionBytes - hashesBytes - payloadBytes
  if (headers === undefined ? bytesLeft >= 0 : headersFit(headers, bytesLeft)) return undefined
  if (tryHeadersBytes(headers ?? NO_HEADERS) === undefined) return { code: 'INVALID_ARGUMENT', message: HEADERS_LIMIT }
  const { service, method } = request
  const message = `the arguments of ${service}.${method} take ${payloadBytes} bytes, but the limit is ${frameBytesMax} including headers: send less data, or use a stream of small chunks`
  return { code: 'TOO_LARGE', message }
}

/** Writes the requests of one connection. A request must have passed `requestRefusal`. */
export class RequestWriter {
  readonly #writer: FrameWriter
  readonly #methods = new OutgoingMethods()
  /** Set if the callee has announced `Feature.depth`. A node of 2.0.0 would close the connection. */
  sendsDepth = false

  constructor(writer: FrameWriter) {
    this.#writer = writer
  }

  /** Writes the request of an attempt that already has its ID. `stream` is the initial credit for a result stream. */
  write(attempt: RemoteAttempt, payload: Uint8Array, now: number, stream: Credit | undefined): void {
    const writer = this.#writer
    const { request } = attempt
    const known = this.#methods.tryGet(request)
    // Small requests can overtake a fragmented one, so a fragmented request must not define a method number.
    const methodId = known ?? (writer.needsFragments(payload.length) ? INLINE_METHOD : this.#methods.nextId())
    const mark = writer.openFrame(FrameKind.request, attempt.id, HEAD_BYTES_MAX + payload.length)
    attempt.epoch = writer.epoch
    attempt.bodyAt = writer.body.length
    try {
      encodeRequestHead(writer.body, {
        cast: request.cast,
        // The time is rounded up, so that the callee does not give up before the caller does.
        ttlMs: Math.min(TTL_MS_MAX, Math.max(1, Math.ceil(request.deadlineAt - now))),
        methodId,
        names: known === undefined ? request : undefined,
        headers: attempt.headers ?? NO_HEADERS,
        stream,
        inputAt: request.input?.at,
        mayWait: request.mayWait,
        isInner: request.parent?.ticket.shedsNewCalls,
        needsIdempotent: reliesOnContractOf(attempt.target, request),
        isLowPriority: request.isLowPriority,
        compatibleWith: request.compatibleWith,
        keyHash: request.keyHash,
        outerMethods: this.sendsDepth ? outerMethodsOf(request) : undefined,
      } satisfies Record<Exclude<keyof ReceivedHead, 'payloadAt'>, unknown>)
      attempt.queuedMessage = writer.closeWith(mark, payload)
      if (known === undefined && methodId !== INLINE_METHOD) this.#methods.define(request)
    } catch (error) {
      // This is a stack overflow. A partly written frame would corrupt the connection for all other calls.
      writer.body.length = mark
      throw error
    }
  }
}

interface HandshakeOptions {
  readonly identity: RpcIdentity
  /** The node that the caller expects. An empty boot ID matches any boot. */
  readonly target: { readonly node: string; readonly bootId: string }
  readonly codec: PayloadCodec
  readonly limits: Pick<RpcLimits, 'frameBytesMax' | 'silenceMs'>
}

export function writeHello(writer: FrameWriter, { identity, target, codec, limits }: HandshakeOptions): void {
  const mark = writer.openFrame(FrameKind.hello, 0, 0)
  encodeHello(writer.body, {
    cluster: identity.cluster,
    node: identity.node,
    bootId: identity.bootId,
    protocolMin: PROTOCOL_MIN,
    protocolMax: PROTOCOL_MAX,
    // A caller that waits over a minute for the answer to its own pings expects pauses, as under the `debug` profile.
    features: OWN_FEATURES | (limits.silenceMs > 60_000 ? Feature.mayPause : 0),
    frameBytesMax: limits.frameBytesMax,
    codec: codec.name,
    expectedNode: target.node,
    expectedBootId: target.bootId,
  })
  writer.closeFrame(mark)
}

/** Checks a first frame that is not an error. The message of a refusal becomes the error message of the waiting calls. */
export function readWelcome(kind: number, body: Span, target: HandshakeOptions['target']): Welcome | Refusal<string> {
  const welcome = kind === FrameKind.welcome ? decodeWelcome(body) : undefined
  if (!welcome?.node || welcome.protocol < PROTOCOL_MIN || welcome.protocol > PROTOCOL_MAX) {
    const message = `the process at the address of ${target.node || 'the node'} is not shoal, or is an incompatible version of shoal`
    return { reason: 'bad-welcome', message }
  }
  const outdated = featureMismatch(welcome)
  if (outdated !== undefined) return { reason: 'wrong-version', message: outdated }
  if (welcome.node === target.node && (target.bootId === '' || welcome.bootId === target.bootId)) return welcome
  const message =
    welcome.node === target.node
      ? `${target.node} has restarted: its boot ID is ${welcome.bootId}, expected ${target.bootId}`
      : `expected node ${target.node}, found ${welcome.node}`
  return { reason: 'wrong-node', message }
}

interface RefusedHello {
  /** The callee's explanation. */
  readonly why: string
  /** The `reason` of the calls that waited for the connection. */
  readonly reason: string
  /** The name that a callee states if the hello expects no name, or '' if it states none. */
  readonly statedName: string
}

/** Reads the error frame with which a callee refused the hello. */
export function readRefusedHello(body: Span, codec: PayloadCodec): RefusedHello {
  const decoded = decodeErrorHead(body)
  if (decoded === undefined) return { why: 'no reason given', reason: 'hello-refused', statedName: '' }
  const { code, message: why } = decoded.head
  const details = detailsFromPayload(codec, code, body.bytes.subarray(decoded.payloadAt, body.end))
  // The details are encoded with the callee's codec. If that fails on either side, only the text has the name.
  const statedName = details.statedName ?? /^node name: this is '(.+?)', the caller expects '/s.exec(why)?.[1] ?? ''
  return { why, reason: reasonForCalls(details.reason ?? reasonOfRefusalText(why)), statedName }
}

function reasonForCalls(calleeReason: string | undefined): string {
  if (calleeReason === 'tls-untrusted' || calleeReason === 'tls-expired') return 'tls-own-certificate-rejected'
  return calleeReason?.startsWith('tls-') === true ? 'tls-refused' : 'hello-refused'
}

/** The fallback for a refusal without readable details, as from a peer with another codec. */
function reasonOfRefusalText(message: string): string | undefined {
  if (message.startsWith('your certificate')) return 'tls-untrusted'
  return /\btls\b|certificate/i.test(message) ? 'tls-refused' : undefined
}
