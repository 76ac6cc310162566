/** After middleware has refused a body, its response arrives, audits get the rest, and the process stays up. */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { PassThrough, type Readable, Writable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { createGunzip, gzipSync } from 'node:zlib'
import Fastify from 'fastify'
import { describe, expect, it, onTestFinished } from 'vitest'
import { NODE_SERVERS, sendRefusedTwice } from '../../support/http/intercepted-bodies.ts'
import { checksumOf, FileCluster, SERVERS } from '../../support/http/observed-bodies.ts'

const cluster = new FileCluster()
const { servers } = cluster
const FILE = randomBytes(300_000)
const ignore = (): void => {}
const post = (url: string, body: Buffer = FILE) => fetch(url, { method: 'POST', body })

it.each(NODE_SERVERS)('%s keeps a connection usable after a size limiter has paused its body', async (server) => {
  expect(await sendRefusedTwice(cluster, server, 8_000_000)).toEqual(['413', '413'])
})

it.each(NODE_SERVERS)('%s completes a piped copy of a refused body', async (server) => {
  const [copy, log] = [new PassThrough(), new PassThrough()]
  const mounted = await SERVERS[server](cluster.gateway(), (body, respond) => {
    body.pipe(copy)
    body.pipe(log, { end: false })
    body.on('data', () => {
      body.pause()
      respond(413)
    })
  })
  expect((await post(`${await servers.listen(mounted)}/files`)).status).toBe(413)
  expect(checksumOf(await buffer(copy))).toBe(checksumOf(FILE))
  expect(log.writableEnded).toBe(false)
})

describe.each(['on', 'once'] as const)('beside a size limiter that listens with %s', (listen) => {
  it.each(NODE_SERVERS)('%s gives a data listener the whole refused body', async (server) => {
    const audit = new PassThrough()
    const mounted = await SERVERS[server](cluster.gateway(), (body, respond) => {
      body[listen]('data', () => {
        body.pause()
        respond(413)
      })
      body.on('data', (chunk) => audit.write(chunk)).on('end', () => audit.end())
    })
    expect((await post(`${await servers.listen(mounted)}/files`)).status).toBe(413)
    expect(checksumOf(await buffer(audit))).toBe(checksumOf(FILE))
  })
})

it.each(NODE_SERVERS)('%s sends one response if a limiter beside another listener responds again', async (server) => {
  expect(await sendRefusedTwice(cluster, server, 8_000_000, (body) => body.on('data', ignore))).toEqual(['413', '413'])
})

it('keeps a connection usable if the copy of a refused body closes early', async () => {
  const observe = (body: Readable): void => {
    let count = 0
    const copy: PassThrough = body.pipe(new PassThrough()).on('data', () => ++count === 10 && copy.destroy())
  }
  expect(await sendRefusedTwice(cluster, 'node:http', 8_000_000, observe)).toEqual(['413', '413'])
})

it('closes the connection of a refused body after it has discarded 16 MiB', async () => {
  expect(await sendRefusedTwice(cluster, 'node:http', 20_000_000)).toBeInstanceOf(Error)
})

it.each<[string, (body: Readable) => unknown]>([
  [
    'unpipes a stalled file',
    (body) => {
      const file = body.pipe(new Writable({ highWaterMark: 1, write: ignore }))
      body.on('data', () => body.unpipe(file))
    },
  ],
  [
    'has ended its file',
    (body) => {
      const file = body.pipe(new Writable({ write: ignore }))
      body.once('data', () => file.end())
    },
  ],
  [
    'has finalized its hash',
    (body) => {
      const hash = createHash('sha256')
      body.on('data', (chunk) => hash.update(chunk)).once('data', () => hash.digest())
    },
  ],
])('discards a refused body up to the limit if an audit %s', async (_name, observe) => {
  expect(await sendRefusedTwice(cluster, 'node:http', 8_000_000, observe)).toEqual(['413', '413'])
  expect(await sendRefusedTwice(cluster, 'node:http', 20_000_000, observe)).toBeInstanceOf(Error)
})

it('lets a limiter resume the body, and finish its response after the last chunk', async () => {
  const { listener } = cluster.gateway({}, 'local')
  const url = await servers.listen((request, response) => {
    let bytes = 0
    request.on('data', (chunk) => {
      bytes += chunk.length
      if (response.headersSent) return
      request.pause()
      response.writeHead(413)
      request.resume()
    })
    request.on('close', () => response.end(`${bytes} bytes are too many`))
    listener(request, response)
  })
  expect(await (await post(`${url}/files`, Buffer.alloc(8_000_000))).text()).toBe('8000000 bytes are too many')
})

it.each(NODE_SERVERS)('%s gives the whole body to a limiter that uses its chunks at the end', async (server) => {
  const copy = new PassThrough()
  const mounted = await SERVERS[server](cluster.gateway(), (body, respond) => {
    body.on('end', () => copy.end())
    body.on('data', (chunk) => {
      copy.write(chunk)
      body.pause()
      respond(413)
    })
  })
  expect((await post(`${await servers.listen(mounted)}/files`)).status).toBe(413)
  expect(checksumOf(await buffer(copy))).toBe(checksumOf(FILE))
})

it('stops decompressing a refused body after 16 MiB', async () => {
  const payload = createGunzip()
  let bytes = 0
  const app = Fastify().addHook('preParsing', (_request, reply, raw, done) => {
    payload.on('data', (chunk) => (bytes += chunk.length))
    payload.once('data', () => {
      payload.pause()
      reply.code(413).send()
    })
    done(null, raw.pipe(payload))
  })
  await app.register(cluster.gateway().fastify).ready()
  const url = await servers.listen(app.server)
  await Promise.all([once(payload, 'close'), post(`${url}/files`, gzipSync(Buffer.alloc(40_000_000)))])
  expect(bytes).toBeLessThan(18_000_000)
})

it('delivers the first response over HTTP/2 if a limiter writes it again for each chunk', async () => {
  const { listener } = cluster.gateway()
  const server = createServer((request, response) => {
    request.on('data', ignore).on('data', () => {
      request.pause()
      response.writeHead(413).write('too large')
      response.end()
    })
    listener(request as never, response as never)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  onTestFinished(() => {
    session.destroy()
    server.close()
  })
  expect(await text(session.request({ ':method': 'POST', ':path': '/files' }).end(FILE))).toBe('too large')
})
