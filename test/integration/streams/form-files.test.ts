/** Tests that a file of a multipart parser does not stall its request if a handler leaves the file unread. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { PassThrough, type Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { finished, pipeline } from 'node:stream/promises'
import multipart from '@fastify/multipart'
import Fastify from 'fastify'
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { defineService, method } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const require = createRequire(import.meta.url) // These packages ship without types.
const busboy = require('busboy')
const multer = require('multer')

const nodes = new TestNodes()
afterEach(() => nodes.close())

const FILE_BYTES = 500_000
const Files = defineService(
  'files',
  { version: '1.0.0' },
  { put: method<[string, AsyncIterable<Uint8Array>], string>() },
)

type Store = (name: string, file: Readable) => Promise<string>

/** Each server passes all files to `store`, and answers with the results. */
const SERVERS: Record<string, (store: Store) => RequestListener | Promise<RequestListener>> = {
  busboy: (store) => (request, response) => {
    const results: Promise<string>[] = []
    const parser = busboy({ headers: request.headers })
    parser.on('file', (name: string, file: Readable) => results.push(store(name, file)))
    parser.on('close', async () => response.end((await Promise.all(results)).join()))
    request.pipe(parser)
  },
  multer: (store) => (request, response) => {
    const results: Promise<string>[] = []
    const storage = {
      _handleFile(
        _request: unknown,
        file: { fieldname: string; stream: Readable },
        done: (...args: unknown[]) => void,
      ) {
        const result = store(file.fieldname, file.stream)
        results.push(result)
        result.then(() => done(null, {}), done)
      },
    }
    multer({ storage }).any()(request, response, async () => response.end((await Promise.all(results)).join()))
  },
  async '@fastify/multipart'(store) {
    const app = Fastify()
    await app.register(multipart)
    app.post('/', async (request) => {
      const results: string[] = []
      for await (const { fieldname, file } of request.files()) results.push(await store(fieldname, file))
      return results.join()
    })
    await app.ready()
    return app.routing
  },
}

/** Takes enough turns of the event loop for a discarded file to end. */
async function cleanUp(): Promise<void> {
  for (let turn = 0; turn < 1_000; turn++) await new Promise(setImmediate)
}

/** The name of a file says what the handler does with it. */
async function put(name: string, chunks: AsyncIterable<Uint8Array>): Promise<string> {
  if (name === 'all') return String((await buffer(chunks)).length)
  if (name !== 'nothing') for await (const _ of chunks) break
  if (name === 'fail') await cleanUp()
  if (name === 'fail') throw Object.assign(new Error('the disk is full'), { code: 'FULL' })
  return name
}

async function post(listener: RequestListener, names: readonly string[], size = FILE_BYTES): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const body = new FormData()
  for (const name of names) body.append(name, new Blob([Buffer.alloc(name === 'fail' ? 20 * size : size)]), name)
  const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, { method: 'POST', body })
  return response.text()
}

describe.each(['local', 'remote'])('a %s call', (location) => {
  async function connect() {
    const provider = await nodes.start('provider')
    await provider.provide(Files, { put })
    const caller = location === 'local' ? provider : await nodes.start('caller')
    await caller.waitForServices([Files])
    return caller.stub(Files)
  }

  it.each(Object.entries(SERVERS))(
    'lets %s reach the next file if its handler reads nothing or a part',
    async (_, serve) => {
      const files = await connect()
      const listener = await serve((name, file) => files.put(name, file))
      expect(await post(listener, ['nothing', 'part', 'all'])).toBe(`nothing,part,${FILE_BYTES}`)
    },
  )

  it.each(Object.entries(SERVERS))('fails a later read of a file that %s has partly discarded', async (_, serve) => {
    const files = await connect()
    const listener = await serve(async (name, file) => {
      await files.put(name, file)
      if (name === 'nothing') await cleanUp()
      const read = name === 'nothing' ? pipeline(file, new PassThrough().resume()) : buffer(file)
      return read.then(
        () => 'a part',
        (error) => error.code,
      )
    })
    expect(await post(listener, ['nothing', 'part'])).toBe('INVALID_ARGUMENT,INVALID_ARGUMENT')
  })

  it.each(Object.entries(SERVERS))('fails a later pipe of a file that %s has partly discarded', async (_, serve) => {
    const files = await connect()
    const listener = await serve(async (name, file) => {
      await files.put(name, file)
      return buffer(file.pipe(new PassThrough())).then(
        () => 'a part',
        (error) => error.code,
      )
    })
    expect(await post(listener, ['nothing', 'part'])).toBe('INVALID_ARGUMENT,INVALID_ARGUMENT')
  })

  it('lets a file finish if its handler stops at the last chunk', async () => {
    const files = await connect()
    const listener: RequestListener = async (request, response) => {
      const parser = busboy({ headers: request.headers })
      parser.on('file', async (name: string, file: Readable) => {
        await files.put(name, file)
        response.end(await finished(file).catch((error) => error.code))
      })
      parser.end(await buffer(request))
    }
    expect(await post(listener, ['part'], 100)).toBe('')
  })

  it('leaves no part of a file for a fallback if its handler fails after reading a part', async () => {
    const files = await connect()
    const listener: RequestListener = (request, response) => {
      const parser = busboy({ headers: request.headers }).on('file', async (name: string, file: Readable) => {
        const stored = files.put(name, file).catch(async () => `${(await buffer(file)).length} bytes`)
        response.end(await stored.catch(() => 'an error'))
      })
      request.pipe(parser)
    }
    expect(await post(listener, ['fail'])).toBe('an error')
  })
})
