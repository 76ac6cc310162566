/** The table of uploads over HTTP/2 that are answered before they have been read. Express does not support HTTP/2. */
import { once } from 'node:events'
import { connect, createServer, type Http2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import Fastify from 'fastify'
import { expect, onTestFinished } from 'vitest'
import type { Gateway } from '../../../src/http/index.ts'
import { type FileCluster, rowsOf } from './observed-bodies.ts'

const CHUNK = Buffer.alloc(50_000)
const CHUNK_COUNT = 40
const REQUESTS: Record<string, { path: string; status: number }> = {
  'the handler ignores': { path: '/ignored', status: 200 },
  'the handler rejects at its first chunk': { path: '/rejected', status: 500 },
  'a streaming handler ignores': { path: '/progress?isRead=false', status: 200 },
  'the option headers refuses': { path: '/files?refuse', status: 401 },
}

interface Http2Row {
  readonly server: string
  readonly outcome: string
  readonly upload: 'finite' | 'observed' | 'endless'
}

export const HTTP2_ROWS: Http2Row[] = rowsOf<Http2Row>({
  server: ['node:http2', 'Fastify', 'Fastify with a replaced payload'],
  outcome: Object.keys(REQUESTS),
  upload: ['finite', 'observed', 'endless'],
})
export const HTTP2_TITLE = '$server responds and closes the HTTP/2 stream of an upload that $outcome: $upload'

async function serverOf(name: string, gateway: Gateway, observe: (body: Readable) => Readable): Promise<Http2Server> {
  if (name === 'node:http2')
    return createServer((request, response) => gateway.listener(observe(request) as never, response as never))
  const app = Fastify({ http2: true }).addHook('preParsing', (_request, _reply, raw, done) =>
    done(null, observe(name === 'Fastify' ? raw : raw.pipe(new PassThrough()))),
  )
  await app.register(gateway.fastify).ready()
  return app.server
}

function* chunks(count: number): Generator<Buffer> {
  for (let sent = 0; sent < count; sent++) yield CHUNK
}

export async function checkHttp2(cluster: FileCluster, { server: name, outcome, upload }: Http2Row): Promise<void> {
  const headers = ({ url }: Request) => (url.endsWith('refuse') ? new Response('no token', { status: 401 }) : {})
  let observedBytes = 0
  let observerEnded: Promise<unknown> | undefined
  const server = await serverOf(name, cluster.gateway({ headers }), (body) => {
    if (upload !== 'observed') return body
    observerEnded = once(body, 'end')
    return body.on('data', ({ length }) => (observedBytes += length))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  onTestFinished(async () => {
    session.destroy()
    await new Promise((resolve) => server.close(resolve))
  })
  const request = session
    .request({ ':method': 'POST', ':path': REQUESTS[outcome]?.path, 'content-type': 'image/png' })
    .resume()
  // For the gateway, 100 MB are as good as endless.
  const source = Readable.from(chunks(upload === 'endless' ? 2_000 : CHUNK_COUNT))
  source.pipe(request)
  const [[response]] = await Promise.all([once(request, 'response'), once(request, 'close')])
  expect(response[':status']).toBe(REQUESTS[outcome]?.status)
  if (upload === 'endless') expect(source.readableEnded).toBe(false)
  await observerEnded
  if (upload === 'observed') expect(observedBytes).toBe(CHUNK_COUNT * CHUNK.length)
}
