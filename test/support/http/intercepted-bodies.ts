/** The tables of request bodies whose middleware responds by itself, or reads the body while the gateway does. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { type Readable, Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { checksumOf, type FileCluster, requestOf, rowsOf, SERVERS, type ServerName } from './observed-bodies.ts'

export const NODE_SERVERS: ServerName[] = ['node:http', 'Express', 'Fastify', 'Fastify with a replaced payload']
const NOTE_FORMATS = ['JSON', 'URL-encoded', 'multipart fields']
const SIZES = [100, 200_000]

type Action = (body: Readable, respond: (status: number) => void) => void

/** What the middleware does at the first chunk. Only a refusal keeps the body from the handler. */
const ACTIONS: Record<string, Action> = {
  refuses(body, respond) {
    body.pause()
    respond(413)
  },
  'refuses and discards the rest'(body, respond) {
    body.pause()
    respond(413)
    body.resume()
  },
  acknowledges: (_body, respond) => respond(202),
  'pauses, acknowledges and resumes'(body, respond) {
    body.pause()
    respond(202)
    setImmediate(() => body.resume())
  },
  'pauses and acknowledges'(body, respond) {
    body.pause()
    respond(202)
  },
  'acknowledges beside a stalled pipe': (_body, respond) => respond(202),
}

interface PausingRow {
  readonly server: ServerName
  readonly action: string
  readonly format: string
  readonly size: number
  readonly timing: string
}

export const PAUSING_ROWS: PausingRow[] = rowsOf<PausingRow>({
  server: NODE_SERVERS,
  action: Object.keys(ACTIONS),
  format: [...NOTE_FORMATS, 'raw'],
  size: SIZES,
  timing: ['at once', 'late'],
})
export const PAUSING_TITLE =
  '$server runs the handler only for an accepted body if middleware $action: $format, $size bytes, read $timing'

export async function checkPausing(cluster: FileCluster, row: PausingRow): Promise<void> {
  const { server, action, format, size, timing } = row
  const text = 'a'.repeat(size)
  const stored: string[] = []
  cluster.handlers.on('stored', (checksum) => stored.push(checksum))
  let chunkCount = 0
  const gateway = cluster.gateway(timing === 'late' ? { headers: () => nextTurn({}) } : {}, 'local')
  const mounted = await SERVERS[server](gateway, (body, respond) => {
    body.on('data', () => ++chunkCount === 1 && ACTIONS[action]?.(body, respond))
    if (action.endsWith('stalled pipe')) body.pipe(new Writable({ highWaterMark: 1, write: () => {} }))
  })
  const url = await cluster.servers.listen(mounted)
  const firstStored = once(cluster.handlers, 'stored')
  const { status } = await fetch(url + (format === 'raw' ? '/files' : '/notes'), requestOf(format, text))
  if (!action.startsWith('refuses')) {
    expect([status, ...(await firstStored)]).toEqual([202, checksumOf(text)])
    return
  }
  // The refused body would have reached its handler before this later one, which has no middleware.
  await fetch(`${await cluster.servers.listen(gateway.listener)}/files`, requestOf('raw', `${text}b`))
  expect([status, ...stored]).toEqual([413, checksumOf(`${text}b`)])
  // A limiter that received another chunk would respond again, which throws.
  if (action === 'refuses') expect(chunkCount).toBe(1)
}

/** Sends two refused uploads on one connection before it reads. Returns the statuses, or the error of the socket. */
export async function sendRefusedTwice(
  cluster: FileCluster,
  server: ServerName,
  size: number,
  observe?: (body: Readable) => void,
): Promise<unknown> {
  const mounted = await SERVERS[server](cluster.gateway({}, 'local'), (body, respond) => {
    observe?.(body)
    body.on('data', () => ACTIONS['refuses']?.(body, respond))
  })
  const socket = connect(Number(new URL(await cluster.servers.listen(mounted)).port), '127.0.0.1').pause()
  onTestFinished(() => void socket.on('error', () => {}).destroy())
  const head = `POST /files HTTP/1.1\r\nhost: a\r\ncontent-type: image/png\r\ncontent-length: ${size}\r\n\r\n`
  const request = Buffer.concat([Buffer.from(head), Buffer.alloc(size)])
  const statuses: string[] = []
  socket.write(Buffer.concat([request, request]), () => socket.resume())
  return new Promise((resolve) => {
    socket.on('error', resolve).on('data', (chunk) => {
      if (statuses.push(...(String(chunk).match(/(?<=HTTP\/1.1 )\d+/g) ?? [])) === 2) resolve(statuses)
    })
  })
}

const READERS: Record<string, (body: Readable) => Promise<Buffer>> = {
  'buffer()': buffer,
  async 'a readable listener'(body) {
    const chunks: Buffer[] = []
    body.on('readable', () => {
      for (let chunk = body.read(); chunk !== null; chunk = body.read()) chunks.push(chunk)
    })
    await once(body, 'end')
    return Buffer.concat(chunks)
  },
}

interface ReadingRow {
  readonly server: ServerName
  readonly reader: string
  readonly format: string
  readonly size: number
}

export const READING_ROWS: ReadingRow[] = rowsOf<ReadingRow>({
  server: NODE_SERVERS,
  reader: Object.keys(READERS),
  format: NOTE_FORMATS,
  size: [...SIZES, 1_500_000],
})
export const READING_TITLE = '$server gives the whole body to $reader and to the handler: $format, $size bytes'

export async function checkReading(cluster: FileCluster, { server, reader, format, size }: ReadingRow): Promise<void> {
  const text = 'a'.repeat(size)
  let read: Promise<Buffer> | undefined
  const mounted = await SERVERS[server](cluster.gateway(), (body) => {
    read = READERS[reader]?.(body)
  })
  const encoded = new Response(requestOf(format, text).body)
  const headers = { 'content-type': format === 'JSON' ? 'application/json' : `${encoded.headers.get('content-type')}` }
  const body = Buffer.from(await encoded.arrayBuffer())
  const response = await fetch(`${await cluster.servers.listen(mounted)}/notes`, { method: 'POST', headers, body })
  expect(await response.json()).toBe(checksumOf(text))
  expect(checksumOf((await read) ?? '')).toBe(checksumOf(body))
}
