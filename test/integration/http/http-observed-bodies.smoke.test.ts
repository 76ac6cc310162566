/** Middleware that observes a body takes no bytes from the gateway, and a transfer that loses bytes fails visibly. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import Fastify from 'fastify'
import { Hono, type MiddlewareHandler } from 'hono'
import { bodyLimit } from 'hono/body-limit'
import { etag } from 'hono/etag'
import { describe, expect, it } from 'vitest'
import { SharedBody } from '../../../src/http/adapters/shared-body.ts'
import { exchange } from '../../support/http/http-shop.ts'
import { checkHttp2, HTTP2_ROWS, HTTP2_TITLE } from '../../support/http/http2-bodies.ts'
import {
  checkPausing,
  checkReading,
  PAUSING_ROWS,
  PAUSING_TITLE,
  READING_ROWS,
  READING_TITLE,
} from '../../support/http/intercepted-bodies.ts'
import {
  checksumOf,
  FileCluster,
  listenerOfHono,
  ROW_TITLE,
  ROWS,
  SERVERS,
} from '../../support/http/observed-bodies.ts'

const cluster = new FileCluster()
const { servers, faults } = cluster
const FILE = randomBytes(300_000)
const ignore = (): void => {}
const post = (url: string, body: Buffer = FILE) => fetch(url, { method: 'POST', body })

const sampleOf = <Row>(rows: Row[], step: number): Row[] => rows.filter((_row, index) => index % step === 0)

// Each step is a prime number, so the sample has every value of every column.
it.each(sampleOf(ROWS, 29))(ROW_TITLE, (row) => cluster.check(row))
it.each(sampleOf(PAUSING_ROWS, 13))(PAUSING_TITLE, (row) => checkPausing(cluster, row))
it.each(sampleOf(READING_ROWS, 7))(READING_TITLE, (row) => checkReading(cluster, row))
it.each(sampleOf(HTTP2_ROWS, 7))(HTTP2_TITLE, (row) => checkHttp2(cluster, row))

it.each(Object.entries(SERVERS))('%s fails an upload whose start middleware has taken', async (_name, mount) => {
  const url = await servers.listen(await mount(cluster.gateway(), (body) => once(body.on('data', ignore), 'data')))
  const response = await post(`${url}/files`)
  expect(response.status).toBe(500)
  expect(await response.json()).not.toHaveProperty('detail')
  expect(faults.join()).toContain('reached the gateway; ')
})

describe('under Express', () => {
  const upload = async (middleware: (body: Readable) => unknown) =>
    post(`${await servers.listen(await SERVERS.Express(cluster.gateway(), middleware))}/files`)

  it('an upload fails if a pipe has taken its start and paused it', async () => {
    const response = await upload((body) => {
      body.pipe(new PassThrough())
      return once(body, 'pause')
    })
    expect(response.status).toBe(500)
    expect(faults.join()).toContain('after all asynchronous middleware')
  })

  it('a binary upload fails if setEncoding has changed it', async () => {
    expect((await upload((body) => body.setEncoding('utf8'))).status).toBe(500)
    expect(faults.join()).toContain('setEncoding')
  })

  it('an upload is complete if middleware has put its first chunk back', async () => {
    const response = await upload(
      (body) =>
        new Promise((resolve) => body.on('data', ignore).once('data', (chunk) => resolve(body.pause().unshift(chunk)))),
    )
    expect(await response.json()).toBe(checksumOf(FILE))
  })
})

it('a connection serves its next request after a handler has left an upload unread', async () => {
  const url = await servers.listen(cluster.gateway({}, 'local').listener)
  const head = 'POST /ignored HTTP/1.1\r\nHost: localhost\r\n'
  const first = `${head}Content-Length: 300000\r\n\r\n${'a'.repeat(300_000)}`
  const responses = await exchange(url, `${first}${head}Connection: close\r\n\r\n`)
  expect(responses.match(/200 OK/g)).toHaveLength(2)
})

function sharedBodyOf(source: Readable): SharedBody {
  return new SharedBody(source, undefined, { headersSent: false, statusCode: 200 }, ignore)
}

it('an upload that middleware has decoded for the handler arrives as strings', async () => {
  const source = new PassThrough({ encoding: 'utf8' }).end('caf\uFFFD')
  expect(await sharedBodyOf(source).open(true).toArray()).toEqual(['caf\uFFFD'])
})

it.each([
  ['strings', { encoding: 'utf8' }, ['caf\uFFFD']],
  ['objects', { objectMode: true }, [{ row: 1 }, { row: 2 }]],
] as const)(
  'an observed upload that middleware has turned into %s arrives unchanged',
  async (_name, options, items) => {
    const source = new PassThrough(options).pause().on('data', ignore)
    for (const item of items) source.write(item)
    expect(await sharedBodyOf(source.end()).open(true).toArray()).toEqual(items)
  },
)

it('observed JSON without a declared length arrives if middleware has put its first chunk back', async () => {
  const source = new PassThrough().end('{}').pause().on('data', ignore)
  source.unshift(source.read(1))
  const chunks = await sharedBodyOf(source).open(false, 'application/json; charset=utf-8').toArray()
  expect(chunks.join('')).toBe('{}')
})

describe('while the handler does not read', () => {
  const largeBody = () => Readable.from(Array(100).fill(FILE))

  it('an observer waits after about 1 MiB, and receives the rest on release', async () => {
    let count = 0
    const source = largeBody().on('data', () => count++)
    const shared = sharedBodyOf(source)
    shared.open(true)
    await nextTurn()
    expect(count).toBe(4)
    shared.release()
    await once(source, 'end')
    expect(count).toBe(100)
  })

  it('a reader that cannot be paused fails the upload instead of filling the memory', async () => {
    const source = largeBody()
    const copy = sharedBodyOf(source).open(true)
    await source.toArray()
    expect(copy.errored).toMatchObject({ detail: expect.stringContaining('ahead of the handler') })
  })
})

it.each([
  ['a refused request', '/files?refuse', FILE, 'no token'],
  ['a large unread upload', '/ignored', Buffer.alloc(3_000_000), 'ignored'],
  ['a stream that leaves its upload unread', '/progress?isRead=false', FILE, 'ignored'],
  ['a stream that reads its upload late', '/progress?isRead=true', FILE, checksumOf(FILE)],
])('Fastify answers %s although an onSend hook waits for the end of the body', async (_name, path, body, expected) => {
  let ended: Promise<unknown>
  const app = Fastify()
  app.addHook('preParsing', (_request, _reply, payload, done) => {
    ended = once(payload.on('data', ignore), 'end')
    done(null, payload)
  })
  app.addHook('onSend', async () => void (await ended))
  const headers = ({ url }: Request) => (url.endsWith('refuse') ? new Response('no token', { status: 401 }) : {})
  await app.register(cluster.gateway({ headers }).fastify).ready()
  const response = await post((await servers.listen(app.server)) + path, body)
  expect(await response.text()).toContain(expected)
})

describe('under Hono', () => {
  const DOWNLOAD = 'GET /export HTTP/1.0\r\nHost: localhost\r\n\r\n'
  const readClone: MiddlewareHandler = (context, next) => context.req.raw.clone().arrayBuffer().then(next)
  const shorten: MiddlewareHandler = async ({ req }, next) => {
    const body = (await req.raw.arrayBuffer()).slice(10)
    req.raw = new Request(req.url, { method: 'POST', headers: req.header(), body })
    await next()
  }

  it.each([
    ['limits the body', bodyLimit({ maxSize: FILE.length }), FILE],
    ['reads a clone', readClone, FILE],
    ['replaces the body and keeps Content-Length', shorten, FILE.subarray(10)],
  ])('an upload succeeds behind middleware that %s', async (_name, middleware, expected) => {
    const url = await servers.listen(listenerOfHono(new Hono().use(middleware).all('*', cluster.gateway().hono)))
    expect(await (await post(`${url}/files`)).json()).toBe(checksumOf(expected))
  })

  it.each(['hono', 'fetch'])('gateway.%s resets an HTTP/1.0 connection when a download fails', async (adapter) => {
    const gateway = cluster.gateway()
    const url = await servers.listen(listenerOfHono(adapter === 'hono' ? new Hono().all('*', gateway.hono) : gateway))
    const socket = connect(Number(new URL(url).port), '127.0.0.1')
    cluster.exportFailure = once(socket, 'data')
    socket.write(DOWNLOAD)
    await expect(socket.toArray()).rejects.toMatchObject({ code: 'ECONNRESET' })
  })

  it('the error handler answers a failed HTTP/1.0 download that middleware was buffering', async () => {
    const app = new Hono().use(etag()).all('*', cluster.gateway().hono)
    app.onError((_error, context) => context.text('try again later', 503))
    expect(await exchange(await servers.listen(listenerOfHono(app)), DOWNLOAD)).toContain('try again later')
  })
})
