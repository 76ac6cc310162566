/**
 * A fake callee on a real socket. It records the frames of its callers and sends the frames that the test asks for, so
 * that a test can pause a call at stages where a real callee never stops.
 */
import { createServer, type Server, type Socket } from 'node:net'
import type { CallErrorCode, Executed } from '../../../src/base/errors.ts'
import { MsgpackCodec } from '../../../src/rpc/codec/codec.ts'
import { ByteWriter } from '../../../src/rpc/wire/bytes.ts'
import { encodeErrorHead, encodeGoingAway } from '../../../src/rpc/wire/envelope.ts'
import { FrameKind, FrameReader, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeWelcome } from '../../../src/rpc/wire/hello.ts'
import { FRAME_BYTES_MAX } from '../../../src/rpc/wire/limits.ts'
import { until } from '../until.ts'
import { rawFrame } from './session-pair.ts'

export interface ReceivedFrame {
  readonly kind: number
  readonly id: number
  readonly bytes: number
}

export class ScriptedCallee {
  readonly node: string
  /** The frames received on all connections, in order. */
  readonly frames: ReceivedFrame[] = []
  port = 0
  /** Whether hellos and pings are answered automatically. */
  answersAutomatically = true
  readonly #codec = new MsgpackCodec()
  readonly #sockets = new Set<Socket>()
  #last: Socket | undefined
  readonly #server: Server
  #onRequest: (id: number) => void = () => {}
  #onConnection: (socket: Socket) => void = () => {}

  private constructor(node: string) {
    this.node = node
    this.#server = createServer((socket) => this.#serve(socket))
  }

  static async listen(node: string): Promise<ScriptedCallee> {
    const callee = new ScriptedCallee(node)
    await new Promise<void>((resolve) => callee.#server.listen(0, '127.0.0.1', resolve))
    const address = callee.#server.address()
    callee.port = typeof address === 'object' && address !== null ? address.port : 0
    return callee
  }

  /** The most recent connection. */
  get socket(): Socket {
    if (this.#last === undefined) throw new Error('nobody has connected')
    return this.#last
  }

  /** Resolves with the call ID of the `count`th frame of this kind once it has arrived. */
  async received(kind: number, count = 1): Promise<number> {
    const nth = (): ReceivedFrame | undefined => this.frames.filter((frame) => frame.kind === kind)[count - 1]
    return (await until(`frame ${count} of kind ${kind} came`, nth, { show: () => this.frames })).id
  }

  /** Calls `answer` for each future request, and for those that have already arrived. */
  onRequest(answer: (id: number) => void): void {
    this.#onRequest = answer
    for (const { kind, id } of this.frames) if (kind === FrameKind.request) answer(id)
  }

  onConnection(take: (socket: Socket) => void): void {
    this.#onConnection = take
  }

  welcome(): void {
    const body = bodyOf((writer) =>
      encodeWelcome(writer, {
        protocol: 1,
        features: OWN_FEATURES,
        frameBytesMax: FRAME_BYTES_MAX,
        node: this.node,
        bootId: `boot-${this.node}`,
      }),
    )
    this.write(FrameKind.welcome, 0, body)
  }

  reply(id: number, value: unknown): void {
    this.write(FrameKind.reply, id, this.encode(value))
  }

  /** Sends an error frame. ID 0 refers to the connection itself. */
  refuse(id: number, code: CallErrorCode, executed: Executed): void {
    this.write(
      FrameKind.error,
      id,
      bodyOf((writer) => encodeErrorHead(writer, { code, executed, message: 'refused' })),
    )
  }

  goAway(lastAcceptedId: number): void {
    this.write(
      FrameKind.goingAway,
      0,
      bodyOf((writer) => encodeGoingAway(writer, lastAcceptedId)),
    )
  }

  encode(value: unknown): Uint8Array {
    return this.#codec.encode(value, 'value').slice()
  }

  write(kind: number, id: number, body?: Uint8Array): void {
    this.socket.write(rawFrame(kind, id, body))
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    await new Promise((resolve) => this.#server.close(resolve))
  }

  #serve(socket: Socket): void {
    this.#sockets.add(socket)
    this.#last = socket
    this.#onConnection(socket)
    const reader = new FrameReader(
      { handleFrame: (kind, id, { start, end }) => this.#take(kind, id, end - start) },
      1e9,
    )
    socket.on('data', (chunk: Buffer) => reader.push(chunk, chunk.length))
    socket.on('error', () => {}) // tests reset connections on purpose
    socket.on('close', () => this.#sockets.delete(socket))
  }

  #take(kind: number, id: number, bytes: number): boolean {
    this.frames.push({ kind, id, bytes })
    if (kind === FrameKind.request) this.#onRequest(id)
    if (!this.answersAutomatically) return true
    if (kind === FrameKind.hello) this.welcome()
    if (kind === FrameKind.ping) this.write(FrameKind.pong, id)
    return true
  }
}

export function bodyOf(encode: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(256)
  encode(writer)
  return writer.bytes.slice(0, writer.length)
}
