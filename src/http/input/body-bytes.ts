/** Reads the bytes of a request body, within its limits of size, time and memory. It knows nothing about their format. */
import { Readable } from 'node:stream'
import { badRequest, Problem } from '../responses/problem.ts'
import type { BodyMemory } from './body-memory.ts'

export interface BodyLimits {
  readonly bytesMax: number
  readonly timeoutMs: number
  readonly memory: Pick<BodyMemory, 'addBytes'>
}

/** An unread body, or the bytes that a framework has already read. */
export type BodySource = Readable | Uint8Array

export const NO_BYTES: Buffer = Buffer.alloc(0)
const CHANGES = ['readable', 'end', 'close']
/** A framework can deliver a whole body as one chunk. A larger chunk would not fit into one item of a remote stream. */
const CHUNK_BYTES_MAX = 16 * 2 ** 20
const SLICE_BYTES = 2 ** 20

export function tooLarge({ bytesMax }: BodyLimits): Problem {
  return new Problem(413, 'TOO_LARGE', { detail: `the body must not be larger than ${bytesMax} bytes` })
}

function tooSlow({ timeoutMs }: BodyLimits): Problem {
  return new Problem(408, 'REQUEST_TIMEOUT', { detail: `the body did not arrive within ${timeoutMs} ms` })
}

/** The server's own middleware has taken or changed bytes. The explanation goes into the fault, and not to the client. */
export function bodyLost(explanation: string): Problem {
  return Object.assign(new Problem(500, 'INTERNAL'), { detail: explanation })
}

/** Charges a chunk that brings the body to `size` bytes, or returns why the body is refused. */
function admit(bytes: number, size: number, limits: BodyLimits): Problem | undefined {
  return size > limits.bytesMax ? tooLarge(limits) : limits.memory.addBytes(bytes)
}

function incomplete({ errored }: Readable): Problem {
  return errored instanceof Problem ? errored : badRequest('the body is incomplete')
}

export function isSource(body: unknown): body is BodySource {
  return body instanceof Readable || body instanceof Uint8Array
}

/** Creates a body that calls `read` for each chunk. An error also destroys the stream, which its reader reports. */
export function streamOnDemand(read: () => void): Readable {
  return new Readable({ objectMode: true, highWaterMark: 0, read }).on('error', () => {})
}

/**
 * Copies chunks into one growing buffer. A list of a million one-byte chunks would use a hundred times their size in
 * memory.
 */
export class GrowingBuffer {
  #buffer = NO_BYTES
  #size = 0

  add(chunk: Buffer): void {
    const at = this.#size
    this.#size += chunk.length
    if (at === 0) this.#buffer = chunk
    else if (this.#size <= this.#buffer.length) chunk.copy(this.#buffer, at)
    else this.#buffer = Buffer.concat([this.#buffer.subarray(0, at), chunk], 2 * this.#size)
  }

  bytes(): Buffer {
    return this.#buffer.subarray(0, this.#size)
  }
}

/** Reads a whole body. The timeout applies to the body as a whole. */
export function readAll(body: BodySource, limits: BodyLimits): Promise<Buffer> {
  if (body instanceof Uint8Array) {
    const refusal = admit(body.length, body.length, limits)
    return refusal ? Promise.reject(refusal) : Promise.resolve(Buffer.from(body.buffer, body.byteOffset, body.length))
  }
  return new Promise((resolve, reject) => {
    const all = new GrowingBuffer()
    let size = 0
    const end = (problem?: Problem): void => {
      clearTimeout(timer)
      if (problem === undefined) resolve(all.bytes())
      else {
        body.off('data', add).pause()
        reject(problem)
      }
    }
    const add = (given: Buffer | string): void => {
      // Another listener of the server can call `setEncoding` after this read has started.
      const chunk = typeof given === 'string' ? Buffer.from(given, body.readableEncoding ?? 'utf8') : given
      size += chunk.length
      const refusal = admit(chunk.length, size, limits)
      if (refusal === undefined) all.add(chunk)
      else end(refusal)
    }
    const handleClose = (): unknown => body.readableEnded || end(incomplete(body))
    const timer = setTimeout(() => end(tooSlow(limits)), limits.timeoutMs).unref()
    body.on('data', add).on('end', end).on('close', handleClose).resume()
    if (body.destroyed) handleClose()
  })
}

/**
 * Reads a body chunk by chunk, and only when the next chunk is asked for. The timeout applies to each chunk. Unlike the
 * stream's own iterator, this holds no reader between chunks, so the server can discard the rest of an abandoned body.
 */
export async function* chunksOf(body: BodySource, limits: BodyLimits): AsyncGenerator<Buffer> {
  if (body instanceof Uint8Array) {
    if (body.length > 0) yield* slicesOf(await readAll(body, limits))
    return
  }
  body.on('error', () => {}) // an error also destroys the stream, which the loop reports
  for (let size = 0; !body.readableEnded;) {
    if (body.destroyed) throw incomplete(body)
    const chunk: Buffer | null = body.read()
    size += chunk?.length ?? 0
    const refusal = admit(chunk?.length ?? 0, size, limits)
    if (refusal !== undefined) throw refusal
    if (chunk === null) await waitForChange(body, limits)
    else yield* slicesOf(chunk)
  }
}

/** Splits an oversized chunk without copying it. A stream with an encoding returns text, which is not split. */
function* slicesOf(chunk: Buffer): Generator<Buffer> {
  if (chunk instanceof Uint8Array && chunk.length > CHUNK_BYTES_MAX)
    for (let at = 0; at < chunk.length; at += SLICE_BYTES) yield chunk.subarray(at, at + SLICE_BYTES)
  else yield chunk
}

function waitForChange(body: Readable, limits: BodyLimits): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = (problem?: Problem): void => {
      clearTimeout(timer)
      for (const event of CHANGES) body.off(event, handleChange)
      if (problem === undefined) resolve()
      else reject(problem)
    }
    const handleChange = (): void => end()
    const timer = setTimeout(() => end(tooSlow(limits)), limits.timeoutMs).unref()
    for (const event of CHANGES) body.on(event, handleChange)
  })
}
