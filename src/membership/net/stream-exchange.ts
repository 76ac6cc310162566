/**
 * Runs one outgoing gossip exchange over TCP: connects, sends one message, and reads the reply if one is expected. A
 * failure is returned with a reason code, a message, and the outcome of the connection attempt.
 */
import type { Socket } from 'node:net'
import type { Clock } from '../../base/clock.ts'
import { codeOf } from '../../base/errors.ts'
import { isShoalPayload } from '../../base/gossip-payload.ts'
import type { Sockets } from '../../base/runtime.ts'
import { setStallAwareTimeout } from '../../base/stall.ts'
import type { ExchangeRequest } from '../core/outbound.ts'
import {
  type ConnectOutcome,
  type ExchangeFailureReason,
  type ExchangeResult,
  lateError,
  NO_ANSWER,
} from '../core/swim-contract.ts'
import { MESSAGE_TYPE, type WireDrop } from '../wire/messages.ts'
import { type Envelope, explainBadReply, isKeyMismatch } from './envelope.ts'

interface ExchangeContext {
  readonly envelope: Envelope
  readonly clock: Clock
  readonly onDrop: (reason: WireDrop) => void
  /** The socket is in this set while it is open, so that the owner can destroy it. */
  readonly open: Set<Socket>
  /**
   * Takes over the connection after a push/pull reply from a shoal node. Without this callback, the connection is
   * closed.
   */
  readonly keep?: (socket: Socket) => void
}

interface JoinContext extends ExchangeContext {
  /** Returns true once the owner has closed, after which no more connections are opened. */
  readonly isClosed: () => boolean
}

/** The OS retransmits a lost SYN after one and after three seconds, and this timeout allows for both. */
export const CONNECT_TIMEOUT_MS: number = 4_000
/**
 * A node of another cluster closes the stream as soon as it has read the label. A later close counts as a missing
 * reply.
 */
const REFUSAL_MS_MAX = 2_000
/** The errors that mean that our own OS lacked the resources to attempt the connection. */
const LOCAL_EXHAUSTION_CODES: ReadonlySet<string> = new Set(['EMFILE', 'ENFILE', 'ENOBUFS', 'ENOMEM', 'EADDRNOTAVAIL'])
const REFUSED_MESSAGE =
  "closed without a reply: the peer belongs to another 'cluster' or has run out of file descriptors, or this is not a gossip port"
const CLOSED_UNREAD_MESSAGE =
  "closed immediately: the peer has run out of file descriptors or is a proxy with no backend, its 'allow' list excludes this address, or this is not a gossip port"
const OTHER_SERVER_MESSAGE =
  "another kind of server answered, so this is not a gossip port: use the port of a node's 'bind' option (7946 by default)"
/** The first bytes of the replies that a node can send. Any other reply comes from another kind of server. */
const REPLY_TYPES: ReadonlySet<number | undefined> = new Set(
  (['pushPull', 'ack', 'user', 'err', 'compress', 'encrypt'] as const).map((type) => MESSAGE_TYPE[type]),
)
/** The test connection must stay open for twice as long as the first attempt took, plus this margin. */
const IDLE_TEST_MARGIN_MS = 250

/**
 * Runs the exchange of a join, and finds out why the peer closed early if it did. A node of another cluster closes only
 * after it has read the label, whereas a proxy without a backend also closes an idle connection. The result is marked
 * as `refused` only if an idle connection stays open and a second attempt is closed early too.
 */
export async function joinOver(
  connect: Sockets['connect'],
  exchange: ExchangeRequest,
  context: JoinContext,
): Promise<ExchangeResult> {
  const startedAt = context.clock.monotonicMs()
  const first = await exchangeOver(connect, exchange, context)
  if (first.ok || first.reason !== 'closed-early' || context.isClosed()) return first
  const tookMs = context.clock.monotonicMs() - startedAt
  if (!(await staysOpen(connect, exchange, context, 2 * tookMs + IDLE_TEST_MARGIN_MS)))
    return { ...first, error: CLOSED_UNREAD_MESSAGE }
  const second = await exchangeOver(connect, exchange, context)
  return second.ok || second.reason !== 'closed-early' ? second : { ...second, refused: true }
}

/**
 * Opens a connection, sends only the first byte of a label, and resolves with whether the connection stays open for
 * `ms`.
 */
function staysOpen(
  connect: Sockets['connect'],
  { to }: ExchangeRequest,
  { clock, open }: ExchangeContext,
  ms: number,
): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: to.host, port: to.port, noDelay: true })
    open.add(socket)
    let isOpen = false
    const finish = (): void => {
      resolve(isOpen)
      socket.destroy()
    }
    const stopTimer = setStallAwareTimeout(clock, finish, ms)
    socket.on('connect', () => {
      isOpen = true
      socket.write(Uint8Array.of(MESSAGE_TYPE.label))
    })
    socket.on('error', () => socket.destroy())
    socket.resume() // A paused socket would not emit `close`.
    socket.on('close', () => {
      stopTimer()
      open.delete(socket)
      resolve(false)
    })
  })
}

/**
 * Runs one exchange. Never rejects, and resolves within the timeouts, or within twice that time if this process
 * stalled.
 */
export function exchangeOver(
  connect: Sockets['connect'],
  { to, bytes, expectReply, timeoutMs, ...limits }: ExchangeRequest,
  { envelope, clock, onDrop, open, keep }: ExchangeContext,
): Promise<ExchangeResult> {
  return new Promise((resolve) => {
    const socket = connect({ host: to.host, port: to.port, noDelay: true })
    const decoder = envelope.streamDecoder('dialled')
    open.add(socket)
    const finish = (result: ExchangeResult): void => {
      stopTimer()
      open.delete(socket)
      const reply = result.ok ? result.message : undefined
      if (keep !== undefined && reply?.type === 'pushPull' && isShoalPayload(reply.userState)) keep(socket)
      else socket.destroy()
      resolve(result)
    }
    let outcome: ConnectOutcome = 'silent'
    const fail = (reason: ExchangeFailureReason, error: string, refused: boolean = false): void =>
      finish({ ok: false, error, reason, door: outcome, refused })
    const connectMs = Math.min(CONNECT_TIMEOUT_MS, limits.connectMs ?? timeoutMs)
    const failToConnect = (): void => fail('connect-timeout', `no connection within ${Math.round(connectMs)} ms`)
    let stopTimer = setStallAwareTimeout(clock, failToConnect, connectMs)
    let connectedAt = clock.monotonicMs()
    socket.on('connect', () => {
      stopTimer()
      outcome = 'accepted'
      connectedAt = clock.monotonicMs()
      stopTimer = setStallAwareTimeout(clock, () => fail('no-reply', lateError(timeoutMs)), timeoutMs)
      socket.write(envelope.wrapRequest(bytes))
      if (!expectReply) socket.end()
    })
    socket.on('error', (error) => {
      const code = codeOf(error)
      if (outcome === 'accepted') outcome = 'closed'
      else if (code === 'ECONNREFUSED') outcome = 'refused'
      else if (LOCAL_EXHAUSTION_CODES.has(code)) outcome = 'untried'
      const hint = outcome === 'closed' ? ': the peer dropped the connection, or this is not a gossip port' : ''
      fail(code as Uppercase<string>, error.message + hint)
    })
    socket.on('close', () => {
      outcome = 'closed'
      const openMs = clock.monotonicMs() - connectedAt
      if (!expectReply) finish({ ok: true, message: undefined })
      else if (openMs < Math.min(REFUSAL_MS_MAX, timeoutMs / 2)) fail('closed-early', REFUSED_MESSAGE)
      else fail('no-reply', `closed after ${Math.round(openMs)} ms without a reply: ${NO_ANSWER}`)
    })
    let firstByte: number | undefined
    socket.on('data', (chunk: Buffer) => {
      firstByte ??= chunk[0]
      const decoded = decoder.push(chunk)
      if (!decoded.done) return
      if ('drop' in decoded) {
        outcome = 'closed' // A process that replies is not busy, and it may not be the member that had this address.
        // With keys, the decoder drops the reply of any other server as `plaintext`, which would blame the keys.
        const isNode = REPLY_TYPES.has(firstByte)
        const drop = isNode ? decoded.drop : 'unknown-type'
        onDrop(drop)
        fail(drop, isNode ? explainBadReply(drop) : OTHER_SERVER_MESSAGE, isKeyMismatch(decoded.drop))
        return
      }
      for (const drop of decoded.drops) onDrop(drop)
      finish({ ok: true, message: decoded.message })
    })
  })
}
