/**
 * A local handler can get the chunks of an upload without a copy. These tests compare it with a remote handler. The
 * handler overwrites each chunk, which no other code may notice.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { createRequire } from 'node:module'
import { Readable } from 'node:stream'
import { deserialize, serialize } from 'node:v8'
import Fastify from 'fastify'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { createGateway, type Gateway } from '../../../src/http/index.ts'
import { defineService, method, type NodeOptions } from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const output = z.object({ digest: z.string(), areWholeBuffers: z.boolean() })
const add = method({ http: 'POST /files', upload: true, input: z.object({}), output })
const Files = defineService('files', { version: '1.0.0' }, { add })
const FILE = randomBytes(500_000)
const digestOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
const RECEIVED = { digest: digestOf(FILE), areWholeBuffers: true }
const RAW = { method: 'POST', headers: { 'content-type': 'application/octet-stream' } } as const

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(() => Promise.all([servers.close(), nodes.close()]))

async function start(place: string, options: NodeOptions = {}) {
  const web = await nodes.start('web', { loadShedding: false, ...options })
  const storage = place === 'local' ? web : await nodes.start('storage', { loadShedding: false, ...options })
  const chunks: Uint8Array[] = []
  await storage.provide(Files, {
    async add(_, upload) {
      const hash = createHash('sha256')
      for await (const chunk of upload) {
        hash.update(chunk)
        chunks.push(chunk.fill(0))
      }
      const areWholeBuffers = chunks.every(
        (chunk) => Buffer.isBuffer(chunk) && chunk.length === chunk.buffer.byteLength,
      )
      return { digest: hash.digest('hex'), areWholeBuffers }
    },
  })
  await web.waitForServices([Files])
  return { gateway: createGateway(web, [Files], { forms: true }), chunks }
}

async function post(url: string, init: RequestInit = { ...RAW, body: FILE }): Promise<unknown> {
  return (await fetch(`${url}/files`, init)).json()
}

function intercept(name: 'push' | 'emit' | 'read') {
  return (request: IncomingMessage, keep: (chunk: unknown) => void): void => {
    const original = request[name]
    request[name] = (...args: unknown[]) => {
      const result = Reflect.apply(original, request, args)
      keep(name === 'read' ? result : name === 'push' ? args[0] : args[0] === 'data' && args[1])
      return result
    }
  }
}

const OBSERVERS: Record<string, ReturnType<typeof intercept>> = {
  'a data listener': (request, keep) => request.on('data', keep),
  'a wrapper of push': intercept('push'),
  'a wrapper of emit': intercept('emit'),
  'a wrapper of read': intercept('read'),
  'a wrapper of on': (request, keep) => {
    const { on } = request
    request.on = (event: string, listener: (...args: never[]) => void) => {
      const wrapper = (chunk: never): void => {
        keep(chunk)
        listener(chunk)
      }
      return Reflect.apply(on, request, [event, event === 'data' ? wrapper : listener])
    }
  },
}

/** Each function uploads `file` in such a way that the application still holds the bytes, and returns those. */
const HOLDERS: Record<string, (gateway: Gateway, file: Buffer) => Promise<[result: unknown, held: Buffer]>> = {
  'express.raw()': async (gateway, file) => {
    let held = file
    const verify = (_request: unknown, _response: unknown, bytes: Buffer) => (held = bytes)
    const url = await servers.listen(express().use(express.raw({ limit: '1mb', verify }), gateway.listener))
    return [await post(url), held]
  },
  "Fastify's inject()": async (gateway, file) => {
    const app = Fastify()
    onTestFinished(() => app.close())
    await app.register(gateway.fastify)
    return [(await app.inject({ ...RAW, url: '/files', body: file })).json(), file]
  },
  'a preParsing hook': async (gateway, file) => {
    const app = Fastify({ forceCloseConnections: true }).addHook('preParsing', async () => Readable.from([file]))
    onTestFinished(() => app.close())
    await app.register(gateway.fastify)
    return [await post(await app.listen({ host: '127.0.0.1', port: 0 }), { ...RAW, body: 'x' }), file]
  },
}

describe.each(['local', 'remote'])('a %s handler', (place) => {
  it.each(['the body', 'a form'])('receives the file in %s as buffers that hold nothing else', async (kind) => {
    const { gateway } = await start(place)
    const form = new FormData()
    form.append('file', new Blob([FILE]), 'film.mp4')
    const init = kind === 'a form' ? { method: 'POST', body: form } : undefined
    expect(await post(await servers.listen(gateway.listener), init)).toEqual(RECEIVED)
  })

  it.each(Object.entries(OBSERVERS))('cannot change the chunks that %s has kept', async (_, observe) => {
    const { gateway } = await start(place)
    const kept: Buffer[] = []
    const url = await servers.listen((request, response) => {
      observe(request, (chunk) => Buffer.isBuffer(chunk) && kept.push(chunk))
      gateway.listener(request, response)
    })
    expect(await post(url)).toEqual(RECEIVED)
    expect(digestOf(Buffer.concat(kept))).toBe(RECEIVED.digest)
  })

  it.each(Object.entries(HOLDERS))('cannot change the bytes of %s', async (_, upload) => {
    const [result, held] = await upload((await start(place)).gateway, Buffer.from(FILE))
    expect(result).toEqual(RECEIVED)
    expect(digestOf(held)).toBe(RECEIVED.digest)
  })

  it('receives the chunks as a custom codec has converted them', async () => {
    const encode = (value: unknown) => serialize(Buffer.isBuffer(value) ? Uint8Array.from(value) : value)
    const { gateway, chunks } = await start(place, { rpc: { codec: { name: 'v8', encode, decode: deserialize } } })
    expect(await post(await servers.listen(gateway.listener))).toMatchObject({ digest: RECEIVED.digest })
    expect(chunks.filter((chunk) => Buffer.isBuffer(chunk))).toEqual([])
  })
})

it('a local handler receives the chunk that Node.js has allocated if no middleware can see it', async () => {
  const { gateway, chunks } = await start('local')
  const push = vi.spyOn(Readable.prototype, 'push')
  onTestFinished(() => push.mockRestore())
  await post(await servers.listen(gateway.listener), { ...RAW, body: 'one chunk' })
  expect(chunks).toHaveLength(1)
  expect(push.mock.calls.some(([chunk]) => chunk === chunks[0])).toBe(true)
})
