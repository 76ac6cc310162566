/** The callee's messages on a connection: it checks the hello, decodes the arguments, and writes the replies. */
import { type RemoteFailure, RpcError } from '../../../base/errors.ts'
import { CHARGED_ABOVE_BYTES } from '../../../base/memory-budget.ts'
import { messageOf } from '../../../base/names.ts'
import { tooManyArguments } from '../../api/call-options.ts'
import { atDepth, nameOf } from '../../api/call-request.ts'
import { codecForPeer, decodedSize, decodePart, type PayloadCodec, PayloadError } from '../../codec/codec.ts'
import { detailsToPayload, refusalToPayload, remoteFailureToPayload } from '../../codec/remote-payload.ts'
import { sendError } from '../../codec/values.ts'
import { handlersAccount } from '../../serving/admission/argument-memory.ts'
import type { IncomingCall } from '../../serving/incoming-call.ts'
import { closeStreams } from '../../streams/user-streams.ts'
import type { Span } from '../../wire/bytes.ts'
import { type ErrorHead, encodeErrorHead, encodeGoingAway, type ReceivedHead } from '../../wire/envelope.ts'
import { FrameKind, HEAD_BYTES } from '../../wire/frame.ts'
import {
  type CallerIdentity,
  type ConnectionProof,
  encodeWelcome,
  type Hello,
  helloMismatch,
  type Refusal,
  type Welcome,
} from '../../wire/hello.ts'
import { ARGUMENTS_MAX, FRAME_BYTES_MAX } from '../../wire/limits.ts'
import { encodeReplyMetadata, type ReplyMetadata } from '../../wire/reply-metadata.ts'
import type { Transport } from '../channel.ts'
import type { FrameWriter } from '../frame-writer.ts'

/** The space reserved in an error frame for everything but the payload. It fits the longest message in UTF-8. */
const ERROR_HEAD_BYTES_MAX = 25_000

/**
 * Checks a hello, and returns the caller's identity or the reason to refuse it. `address` is the socket's remote
 * address.
 */
export function checkHello(
  hello: Hello,
  { identity, codec }: Pick<Transport, 'identity' | 'codec'>,
  proof: ConnectionProof,
  address: string,
): CallerIdentity | Refusal {
  const mismatch = helloMismatch(hello, identity, codec.name)
  if (mismatch !== undefined) return mismatch
  const verified = proof.checkName(hello.node)
  if (typeof verified === 'string') return { reason: 'tls-wrong-name', message: verified }
  const caller = { node: hello.node, address, verified, certificate: proof.certificate }
  const { workload } = proof
  return Object.freeze(workload === undefined ? caller : { ...caller, workload })
}

/** Decodes the arguments, and notes their approximate size on the call. */
export function readArguments(
  call: IncomingCall,
  { payloadAt: start }: ReceivedHead,
  { bytes, end }: Span,
  { codec, memory, identity }: Pick<Transport, 'codec' | 'memory' | 'identity'>,
): unknown[] | Pick<RpcError, 'code' | 'message'> {
  // Decoding only to refuse would make a nearly full heap spend its time in garbage collection.
  const isTight = end - start > CHARGED_ABOVE_BYTES && memory.budget.used >= 1
  const depth = call.outerMethods.length
  if (isTight && !memory.budget.admits(atDepth(handlersAccount(identity.node, nameOf(call)), depth))) {
    call.argumentBytes = Number.POSITIVE_INFINITY
    return []
  }
  let args: unknown
  try {
    args = decodePart(codec, bytes, start, end)
  } catch (error) {
    const code = error instanceof PayloadError && error.tooLarge ? 'TOO_LARGE' : 'INVALID_ARGUMENT'
    return { code, message: `the arguments could not be decoded: ${messageOf(error, 'malformed')}` }
  }
  if (!Array.isArray(args))
    return { code: 'INVALID_ARGUMENT', message: 'the arguments could not be decoded: malformed' }
  if (args.length > ARGUMENTS_MAX) return { code: 'INVALID_ARGUMENT', message: tooManyArguments(args.length) }
  call.argumentBytes = decodedSize(codec, end - start)
  return args
}

type ErrorFields = Partial<Pick<RpcError, 'data' | 'limit' | 'reason'>> & { readonly statedName?: string | undefined }

/**
 * Writes the frames that a callee sends. Every call gets an answer. A result that cannot be encoded, or that exceeds the
 * caller's size limit, becomes an error with `executed: 'yes'`.
 */
export class ReplyWriter {
  readonly #writer: FrameWriter
  readonly #codec: PayloadCodec
  /** The largest message that the caller accepts, as announced in its hello. */
  frameBytesMax: number = FRAME_BYTES_MAX

  constructor(writer: FrameWriter, codec: PayloadCodec) {
    this.#writer = writer
    this.#codec = codec
  }

  welcome(welcome: Welcome): void {
    const mark = this.#writer.openFrame(FrameKind.welcome, 0, 0)
    encodeWelcome(this.#writer.body, welcome)
    this.#writer.closeFrame(mark)
  }

  /** Tells the caller the id of the last request that was accepted. */
  goingAway(lastAcceptedId: number): void {
    const mark = this.#writer.openFrame(FrameKind.goingAway, 0, 4)
    encodeGoingAway(this.#writer.body, lastAcceptedId)
    this.#writer.closeFrame(mark)
  }

  metadata(id: number, entries: ReplyMetadata): void {
    const mark = this.#writer.openFrame(FrameKind.replyMetadata, id, 0)
    encodeReplyMetadata(this.#writer.body, entries)
    this.#writer.closeFrame(mark)
  }

  error(id: number, head: ErrorHead & ErrorFields, remote: RemoteFailure | undefined): void {
    const payload = this.#errorPayload(head, remote)
    const mark = this.#writer.openFrame(FrameKind.error, id, payload.length)
    encodeErrorHead(this.#writer.body, head)
    this.#writer.closeWith(mark, payload)
  }

  #errorPayload({ data, limit, reason, statedName }: ErrorFields, remote: RemoteFailure | undefined): Uint8Array {
    const bytesMax = this.frameBytesMax - ERROR_HEAD_BYTES_MAX
    if (remote !== undefined) return remoteFailureToPayload(this.#codec, remote, bytesMax)
    if (limit === undefined && reason === undefined) return refusalToPayload(this.#codec, data, bytesMax)
    return detailsToPayload(this.#codec, { limit, reason, ...(statedName && { statedName }) }, bytesMax)
  }

  /** Throws if the data cannot be serialized or is too large. */
  checkErrorData(data: unknown): void {
    const bytesMax = this.frameBytesMax - ERROR_HEAD_BYTES_MAX
    const { length } = this.#codec.encode(data, 'error.data', bytesMax)
    if (length > bytesMax)
      throw new RangeError(`the data is ${length} bytes, but the limit is ${bytesMax}: send less data`)
  }

  /** Writes a result, or writes nothing and returns the error to send instead. */
  result(id: number, value: unknown, whyNoRoom?: () => string | undefined): RpcError | undefined {
    let payload: Uint8Array
    try {
      payload = codecForPeer(this.#codec, this.#writer.payloadForm).encode(value, 'result', this.frameBytesMax)
    } catch (error) {
      closeStreams(value)
      return sendError(error)
    }
    if (HEAD_BYTES + payload.length > this.frameBytesMax) {
      const message = `the result is ${payload.length} bytes, but the caller accepts at most ${this.frameBytesMax}: return less data, or use a stream of small chunks`
      return new RpcError('TOO_LARGE', message, { executed: 'yes' })
    }
    const why = payload.length > CHARGED_ABOVE_BYTES ? whyNoRoom?.() : undefined
    if (why !== undefined) return new RpcError('OVERLOADED', `the result was not sent: ${why}`, { executed: 'yes' })
    const mark = this.#writer.openFrame(FrameKind.reply, id, payload.length)
    this.#writer.closeWith(mark, payload)
    return undefined
  }
}
