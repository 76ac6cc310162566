/** Tests how binary data and application types are written in responses. */
import { Readable } from 'node:stream'
import { expect, it, onTestFinished } from 'vitest'
import { createGateway } from '../../../../src/http/index.ts'
import { toJson } from '../../../../src/http/values.ts'
import { defineService, method, stream } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

class Box {
  readonly #data: unknown
  constructor(data: unknown) {
    this.#data = data
  }
  toJSON(): unknown {
    return this.#data
  }
}

/** Returns a function that fetches a value as a result, as a stream item and as a server-sent event. */
async function start(
  type: string | undefined,
  isRegistered = false,
  isLocal = false,
): Promise<(value: unknown) => Promise<string[]>> {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const typed = type === undefined ? {} : { type }
  const Files = defineService(
    'files',
    { version: '1.0.0' },
    {
      get: method<[], unknown>({ http: { route: 'GET /get', ...typed } }),
      list: stream<[], unknown>({ idempotent: true, http: { route: 'GET /list', ...typed } }),
    },
  )
  const types = { Box: { class: Box, from: (data: unknown) => new Box(data) } }
  const options = isRegistered ? { rpc: { codec: { types } } } : {}
  const [web, provider] = [await net.node(options), await net.node(options)]
  let current: unknown
  await provider.provide(Files, { get: () => current, list: () => Readable.from([current]) })
  await net.settled()
  const gateway = createGateway(isLocal ? provider : web, [Files])
  const read = async (path: string, accept = '*/*'): Promise<string> => {
    const response = await gateway.fetch(new Request(`http://localhost/${path}`, { headers: { accept } }))
    expect(response.status).toBe(200)
    return `${response.headers.get('content-type')} ${await response.text()}`
  }
  return (value) => {
    current = value
    return net.run(Promise.all([read('get'), read('list'), read('list', 'text/event-stream')]))
  }
}

it('a route with a binary type sends an ArrayBuffer and its views as bytes', async () => {
  const respond = await start('audio/pcm')
  const { buffer } = new TextEncoder().encode('..abcd..')
  for (const value of [buffer.slice(2, 6), new Int16Array(buffer, 2, 2), new DataView(buffer, 2, 4)])
    expect((await respond(value)).slice(0, 2)).toEqual(['audio/pcm abcd', 'audio/pcm abcd'])
})

it.each([undefined, 'application/jsonl', 'text/plain'])('a route of type %s sends a vector as JSON', async (type) => {
  const respond = await start(type)
  for (const body of await respond(Float32Array.of(0.5))) expect(body).toContain('{"0":0.5}')
})

it.each([undefined, 'application/xml'])('registering a class changes no JSON on a route of type %s', async (type) => {
  const [plain, registered] = [await start(type), await start(type, true)]
  for (const data of [
    'a',
    1n,
    new Date(0),
    new URL('http://localhost'),
    Buffer.from('a'),
    { toJSON: () => 'a' },
    { id: 7 },
  ]) {
    const box = new Box(data)
    for (const value of [new Box({ id: 7, data }), { id: box }, new Map([[box, new Set([box])]])])
      expect(await registered(value)).toEqual(await plain(value))
  }
})

it('a Map key with its own toString() is written with that method', () => {
  const key = Object.assign(new Box({ cents: 500 }), { toString: () => '5 EUR' })
  expect(toJson(new Map([[key, 1]]))).toBe('{"5 EUR":1}')
})

it('an object whose toJSON() returns a copy with the same method is written as that copy', () => {
  const entity = { id: 1n, toJSON: (): unknown => ({ ...entity }) }
  expect(toJson(entity)).toBe('{"id":"1"}')
})

it.each(['text/plain; charset=utf-8', 'application/xml'])(
  'a %s route sends a local decimal like a remote one',
  async (type) => {
    const [local, remote] = [await start(type, false, true), await start(type)]
    expect(await local(new Box('1.50'))).toEqual(await remote(new Box('1.50')))
  },
)

it('toJSON() is not applied to its own result', () => {
  const entity = {
    id: 1n,
    at: new Date(0),
    toJSON(): unknown {
      return { ...this, at: this.at.getTime() }
    },
  }
  expect(toJson(entity)).toBe('{"id":"1","at":0}')
})

it('toJSON() is not applied to a result from the same factory function', () => {
  const price = (amount: number): object => ({ id: 1n, amount, toJSON: () => price(amount / 100) })
  expect(toJson(price(1_000))).toBe('{"id":"1","amount":10}')
})

it('a toJSON() that a presenter has copied from its model does not restore the hidden fields', () => {
  const row = { id: 1, hash: 'secret' }
  const model = { ...row, toJSON: () => row }
  class Presenter {
    toJSON() {
      return { ...model, hash: undefined }
    }
  }
  expect(toJson(new Presenter())).toBe('{"id":1}')
})
