/** Reads the body of a request. All functions throw a `Problem` for an invalid body. */
import { Readable } from 'node:stream'
import { badRequest, Problem } from './problem.js'
import type { Inbound } from './inbound.js'

export interface BodyLimits {
  readonly bytesMax: number
  readonly timeoutMs: number
}

const DEPTH_MAX = 64
const JSON_TYPE = /^application\/([\w.-]+\+)?json *(;|$)/i
const NO_BYTES: Buffer = Buffer.alloc(0)
const UTF8 = new TextDecoder('utf-8', { fatal: true })

/**
 * Rejects input that is nested deeply enough to overflow a stack, or that could cause prototype pollution in a handler.
 */
export function assertSafe<Value>(value: Value, depth: number): Value {
  if (typeof value !== 'object' || value === null) return value
  if (depth >= DEPTH_MAX) throw badRequest(`the input is nested deeper than ${DEPTH_MAX} levels`)
  if (Object.hasOwn(value, '__proto__') || hasPrototype(value.constructor))
    throw badRequest('the input must not have the keys __proto__ or constructor.prototype')
  for (const inner of Array.isArray(value) ? value : Object.values(value)) assertSafe(inner, depth + 1)
  return value
}

function hasPrototype(value: unknown): boolean {
  return typeof value === 'object' && value !== null && 'prototype' in value
}

export function tooLarge({ bytesMax }: BodyLimits): Problem {
  return new Problem(413, 'TOO_LARGE', { detail: `the body must not be larger than ${bytesMax} bytes` })
}

function tooSlow({ timeoutMs }: BodyLimits): Problem {
  return new Problem(408, 'REQUEST_TIMEOUT', { detail: `the body did not arrive within ${timeoutMs} ms` })
}

function unsupported(detail: string): Problem {
  return new Problem(415, 'UNSUPPORTED_MEDIA_TYPE', { detail })
}

/** Rejects a compressed body, unless a framework has already read and decompressed it. */
function bodyOf(request: Inbound, isUpload = false): ReturnType<Inbound['body']> {
  const body = request.body(isUpload)
  const isCompressed = (request.header('content-encoding') ?? 'identity') !== 'identity'
  if (isCompressed && body instanceof Readable) throw unsupported('the body must not be compressed')
  return body
}

/** Returns the parsed body, or `undefined` if the body is empty. */
export async function readJson(request: Inbound, limits: BodyLimits): Promise<unknown> {
  const body = bodyOf(request)
  const read = body instanceof Readable ? await readAll(body, limits) : body?.read
  if (read === undefined || (read instanceof Uint8Array && read.length === 0)) return undefined
  if (!JSON_TYPE.test(request.header('content-type') ?? '')) throw unsupported('the body must be application/json')
  try {
    return assertSafe(read instanceof Uint8Array ? JSON.parse(UTF8.decode(read)) : read, 0)
  } catch (error) {
    throw error instanceof Problem ? error : badRequest('the body is not valid JSON in UTF-8')
  }
}

/**
 * Copies the chunks into one growing buffer. A list of a million one-byte chunks would use a hundred times their size
 * in memory.
 */
function readAll(body: Readable, limits: BodyLimits): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    let bytes = NO_BYTES
    let size = 0
    const end = (problem?: Problem): void => {
      clearTimeout(timer)
      if (problem === undefined) resolve(bytes.subarray(0, size))
      else {
        body.off('data', add).pause()
        reject(problem)
      }
    }
    const add = (chunk: Buffer): void => {
      const at = size
      size += chunk.length
      if (size > limits.bytesMax) end(tooLarge(limits))
      else if (at === 0) bytes = chunk
      else if (size > bytes.length) bytes = Buffer.concat([bytes.subarray(0, at), chunk], 2 * size)
      else chunk.copy(bytes, at)
    }
    const handleClose = (): unknown => body.readableEnded || end(badRequest('the body is incomplete'))
    const timer = setTimeout(() => end(tooSlow(limits)), limits.timeoutMs).unref()
    body.on('data', add).on('end', end).on('close', handleClose).resume()
    if (body.destroyed) handleClose()
  })
}

/**
 * Returns the body as a stream. Nothing is read until the handler reads the stream, so the call can still fail over
 * before that.
 */
export function uploadOf(request: Inbound, limits: BodyLimits): AsyncIterable<Uint8Array> {
  const body = bodyOf(request, true) ?? Readable.from([])
  if (body instanceof Readable) return chunksOf(body, limits)
  if (body.read instanceof Uint8Array) return chunksOf(Readable.from([body.read]), limits)
  throw new Error(
    'the body of an upload was parsed before it reached the gateway; mount the gateway before the body parser',
  )
}

async function* chunksOf(body: Readable, limits: BodyLimits): AsyncGenerator<Uint8Array> {
  // Destroying the request would close its connection before the client has received the response.
  const chunks: AsyncIterator<Buffer> = body.iterator({ destroyOnReturn: false })
  let timer: NodeJS.Timeout | undefined
  try {
    for (let size = 0; ; ) {
      const step = await new Promise<IteratorResult<Buffer>>((resolve, reject) => {
        timer = setTimeout(() => reject(tooSlow(limits)), limits.timeoutMs).unref()
        chunks.next().then(resolve, () => reject(badRequest('the body is incomplete')))
      }).finally(() => clearTimeout(timer))
      if (step.done) return
      size += step.value.length
      if (size > limits.bytesMax) throw tooLarge(limits)
      yield step.value
    }
  } finally {
    void chunks.return?.()
  }
}
