/** Server-sent events across restarts, streams that a drain ends, and the time limits of transfers. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { createGateway, type GatewayOptions, setResponse } from '../../../../src/http/index.ts'
import {
  currentCall,
  defineService,
  type Method,
  method,
  RpcError,
  type Stream,
  stream,
} from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const FETCH_CLIENT = { accept: 'text/event-stream' }
/** The headers that a browser sends for an `EventSource`. */
const EVENT_SOURCE = { ...FETCH_CLIENT, 'cache-control': 'no-cache', pragma: 'no-cache' }
const FEED = { http: 'GET /', timeout: Number.POSITIVE_INFINITY }

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

/** Starts a gateway, and a provider of one method on another node. */
async function start(definition: Method | Stream, handler: (...args: never[]) => unknown, options?: GatewayOptions) {
  const contract = defineService('service', { version: '1.0.0' }, { run: definition })
  const [node, provider] = [await net.node(), await net.node()]
  node.on('fault', () => {})
  const service = await provider.provide(contract, { run: handler as never })
  await net.settled()
  const gateway = createGateway(node, [contract], options)
  const send = (init: RequestInit) => gateway.fetch(new Request('http://shop.test/', init))
  const get = (headers: Record<string, string> = {}) => net.run(send({ headers }), { timeout: 200_000 })
  return { node, provider, service, send, get }
}

/** Returns the text of a body, followed by `<aborted>` if the body does not end normally. */
async function textOf(response: Response): Promise<string> {
  const read = async (): Promise<string> => {
    let text = ''
    try {
      for await (const chunk of response.body ?? []) text += Buffer.from(chunk).toString()
      return text
    } catch {
      return `${text}<aborted>`
    }
  }
  let isDone = false
  const text = read().finally(() => (isDone = true))
  // An aborted body waits for a short real timer, so virtual time must not run ahead in one step.
  while (!isDone) await net.advance(100)
  return text
}

/** Returns the header that an `EventSource` adds when it reconnects after this text. */
function resumeAfter(text: string): Record<string, string> {
  const id = [...text.matchAll(/^id: (.*)$/gm)].at(-1)?.[1]
  return id === undefined ? {} : { 'last-event-id': id }
}

async function* untilDrain(): AsyncGenerator<string> {
  const signal = currentCall()?.drainSignal
  yield 'a'
  while (!signal?.aborted) await net.sleep(100)
}

describe('an EventSource', () => {
  it('gets status 200 and an error event while the service is down, and items when it is back', async () => {
    const { service, get } = await start(stream(FEED), async function* () {
      yield 1
    })
    await net.run(service.pause())
    const refused = await get(EVENT_SOURCE)
    expect([refused.status, refused.headers.get('content-type')]).toEqual([200, expect.stringMatching('event-stream')])
    expect(await textOf(refused)).toMatch(/^event: error\ndata: \{.*"status":503.*\}\n\n$/)
    await net.run(service.resume())
    await net.settled()
    expect(await textOf(await get(EVENT_SOURCE))).toMatch(/^data: 1\n\n/)
  })

  it('gets status 200 from a gateway whose node has closed, so that it tries another gateway', async () => {
    const { node, get } = await start(stream(FEED), untilDrain)
    await net.run(node.shutdown())
    expect(await textOf(await get(EVENT_SOURCE))).toMatch(/^event: error\ndata: \{.*"code":"CLOSED"/)
  })

  it.each([
    [200, 'is aborted', Object.assign(new Error('aborted'), { name: 'AbortError' })],
    [500, 'fails', new Error('no database')],
  ])('gets status %i if the handler %s before its first item', async (status, _condition, error) => {
    const { get } = await start(stream(FEED), () => Promise.reject(error))
    expect([(await get(EVENT_SOURCE)).status, (await get(FETCH_CLIENT)).status]).toEqual([status, 500])
  })

  it.each([
    ['a finite stream', { http: 'GET /' }],
    ['a stream without a timeout', FEED],
  ])('gets status 204 when it reconnects after the end of %s', async (_kind, options) => {
    let runs = 0
    const { get } = await start(stream(options), async function* () {
      yield { id: ++runs }
    })
    const text = await textOf(await get(EVENT_SOURCE))
    expect(text).toBe('id: 1\ndata: {"id":1}\n\nevent: end\nid: %end\ndata:\n\n')
    expect([(await get({ ...EVENT_SOURCE, ...resumeAfter(text) })).status, runs]).toEqual([204, 1])
  })

  it('reconnects to a feed that ends during a drain without having used drainSignal', async () => {
    const { service, get } = await start(stream(FEED), async function* () {
      yield 1
      await net.sleep(1_000)
    })
    const response = await get(EVENT_SOURCE)
    void service.pause()
    expect(await textOf(response)).toBe('data: 1\n\nevent: end\ndata:\n\n')
  })
})

describe('a finite stream that is not idempotent', () => {
  const ONCE = { http: 'GET /', idempotent: false }

  it('does not run again after its connection breaks', async () => {
    const { get } = await start(stream(ONCE), untilDrain)
    const reader = ((await get(FETCH_CLIENT)).body as ReadableStream).getReader()
    const text = String(Buffer.from((await reader.read()).value))
    await reader.cancel()
    expect((await get({ ...FETCH_CLIENT, ...resumeAfter(text) })).status).toBe(204)
  })

  it('closes an EventSource if it is lost before its first item, and not if it was refused', async () => {
    let runs = 0
    const { provider, get } = await start(stream(ONCE), () => {
      if (++runs === 1) throw new RpcError('UNAVAILABLE', 'not ready', { executed: 'no' })
      void net.sleep(10).then(() => net.crash(provider))
      return new Promise(() => {})
    })
    expect(await textOf(await get(EVENT_SOURCE))).toMatch(/^event: error\ndata: /)
    expect((await get(EVENT_SOURCE)).status).toBe(502)
  })
})

describe('a client that reads events with fetch', () => {
  it.each([
    ['sends only Accept', FETCH_CLIENT],
    ['disables caching with one header', { ...FETCH_CLIENT, 'cache-control': 'no-cache' }],
    ['also accepts problem details', { ...EVENT_SOURCE, accept: 'text/event-stream, application/problem+json' }],
  ])('gets status 503 without a delay if it %s', async (_condition, headers) => {
    const { node, service, get } = await start(stream(FEED), untilDrain)
    await net.run(service.pause())
    const startedAt = node.clock.now()
    expect((await get(headers)).status).toBe(503)
    expect(node.clock.now() - startedAt).toBeLessThan(100)
  })

  it.each([
    [200, 10_000],
    [503, 20_000],
  ])('gets status %i when it reconnects during a restart that takes %i ms', async (status, restartMs) => {
    const { service, get } = await start(stream(FEED), untilDrain)
    const response = await get(FETCH_CLIENT)
    void service.pause()
    await textOf(response)
    void net.sleep(restartMs).then(() => service.resume())
    await net.advance(3_000)
    expect((await get(FETCH_CLIENT)).status).toBe(status)
  })
})

describe('event IDs', () => {
  it.each([7, 'a-1', ' 100% é 🐟\r\ndata: 1\0', '%end'])('carry %j to the handler of the reconnect', async (id) => {
    const received: unknown[] = []
    const { get } = await start(stream(FEED), async function* () {
      received.push(currentCall()?.headers['last-event-id'])
      yield { id }
    })
    const [first = ''] = (await textOf(await get(EVENT_SOURCE))).split('\n\n')
    expect(first).toMatch(/^id: [!-~]+\ndata: .*$/)
    await textOf(await get({ ...EVENT_SOURCE, ...resumeAfter(first) }))
    expect(received).toEqual([undefined, String(id)])
  })

  it('come from the field that the route names, and items without that field have none', async () => {
    const { get } = await start(stream({ http: { route: 'GET /', eventId: 'seq' } }), async function* () {
      yield* [{ id: 'a', seq: 0 }, { id: 'b' }, null]
    })
    const events = 'id: 0\ndata: {"id":"a","seq":0}\n\ndata: {"id":"b"}\n\ndata: null\n\nevent: end\ndata:\n\n'
    expect(await textOf(await get(FETCH_CLIENT))).toBe(events)
  })

  it.each([
    ['is passed on unchanged if it is not valid percent-encoding', '50%', undefined],
    ['is overridden by the option headers', 'own', { headers: () => ({ 'last-event-id': 'own' }) }],
  ])('Last-Event-ID %s', async (_result, expected, options) => {
    const echo = async function* () {
      yield currentCall()?.headers['last-event-id']
    }
    const { get } = await start(stream(FEED), echo, options)
    expect(await textOf(await get({ 'last-event-id': '50%' }))).toBe(`"${expected}"\n`)
  })
})

describe('a stream that its handler ends because of a drain', () => {
  it.each([
    ['server-sent events', FEED, EVENT_SOURCE, /^data: "a"\n\nevent: error\ndata: \{.*"status":503.*\}\n\n$/],
    ['NDJSON', FEED, {}, /^"a"\n\{"error":\{.*"status":503.*\}\}\n<aborted>$/],
    ['a download', { http: { route: 'GET /', type: 'text/csv' } }, {}, /^a<aborted>$/],
  ])('is visibly incomplete as %s', async (_format, options, headers, expected) => {
    const { provider, get } = await start(stream(options), untilDrain)
    const response = await get(headers)
    void provider.leave()
    expect(await textOf(response)).toMatch(expected)
  })

  it('differs from a download that finishes during the drain, which is complete', async () => {
    const { provider, get } = await start(stream({ http: { route: 'GET /', type: 'text/csv' } }), async function* () {
      yield 'a'
      await net.sleep(1_000)
      yield 'b'
    })
    const response = await get()
    void provider.leave()
    expect(await textOf(response)).toBe('ab')
  })
})

describe('a stream that fails before its first item', () => {
  const failsWith = (fields: object) =>
    async function* () {
      setResponse({ headers: { 'set-cookie': 'a=1' } })
      yield await Promise.reject(Object.assign(new Error('failed'), fields))
    }

  it('sends the headers of the handler with a listed error', async () => {
    const { get } = await start(
      stream({ http: { route: 'GET /', errors: { BUSY: 429 } } }),
      failsWith({ code: 'BUSY' }),
    )
    const response = await get()
    expect([response.status, response.headers.getSetCookie()]).toEqual([429, ['a=1']])
  })

  it('does not send the headers of the handler with the error event for an EventSource', async () => {
    const { get } = await start(stream(FEED), failsWith({ name: 'AbortError' }))
    const response = await get(EVENT_SOURCE)
    expect([response.status, response.headers.getSetCookie()]).toEqual([200, []])
    expect(await textOf(response)).toMatch(/^event: error/)
  })

  it('is counted once in the faults', async () => {
    const { node, get } = await start(stream(FEED), failsWith({}))
    const faults: string[] = []
    node.on('fault', ({ message }) => faults.push(message))
    await get()
    await net.advance(10_000)
    await get()
    expect(faults).toEqual([expect.stringMatching(/failed$/), expect.stringMatching(/failed$/)])
  })

  it('is not a fault if its client has disconnected', async () => {
    const { node, send } = await start(stream(FEED), async function* () {
      yield await net.sleep(500)
    })
    const faults: string[] = []
    node.on('fault', ({ message }) => faults.push(message))
    const client = new AbortController()
    const response = send({ signal: client.signal })
    await net.advance(100)
    client.abort()
    await net.run(response)
    expect(faults).toEqual([])
  })
})

it('a feed leaves no timer behind if its client disconnects and the server never reads the response', async () => {
  const { node, send } = await start(stream(FEED), untilDrain)
  const sleep = vi.spyOn(node.clock, 'sleep')
  const client = new AbortController()
  await net.run(send({ signal: client.signal }))
  client.abort()
  expect(new Set(sleep.mock.calls.map(([, options]) => options?.signal?.aborted))).toEqual(new Set([true]))
})

describe('a download', () => {
  it.each([
    ['its route names the type', { http: { route: 'GET /', type: 'application/xml' } }, undefined, 0],
    ['its handler names the type', { http: { route: 'GET /', type: 'application/*' } }, 'application/xml', 0],
    [
      'it starts before its first item',
      { ...FEED, http: { route: 'GET /', type: 'application/xml' }, output: z.string() },
      undefined,
      2_000,
    ],
  ])('of XML strings declares its charset if %s', async (_condition, options, type, delayMs) => {
    const { get } = await start(stream(options as { http: string | { route: string } }), async function* () {
      setResponse({ headers: { 'content-type': type } })
      yield await net.sleep(delayMs).then(() => '<a>é</a>')
    })
    expect((await get()).headers.get('content-type')).toBe('application/xml; charset=utf-8')
  })

  const http = { route: 'GET /', type: 'text/plain' }
  /** Sends an `x` at once and after each pause. */
  const withPauses = (...pausesMs: number[]) =>
    async function* () {
      yield 'x'
      for (const ms of pausesMs) yield await net.sleep(ms).then(() => 'x')
    }

  it.each([
    ['completes if it keeps moving for longer than 30 s', {}, [20_000, 20_000], 'xxx'],
    ['is aborted if its handler stalls for 30 s', {}, [31_000], 'x<aborted>'],
    ['may pause for a longer itemTimeout', { itemTimeout: 40_000 }, [35_000], 'xx'],
    ['is aborted at an explicit timeout although it keeps moving', { timeout: 5_000 }, [3_000, 3_000], 'xx<aborted>'],
    ['may pause for longer than 30 s within an explicit timeout', { timeout: 40_000 }, [35_000], 'xx'],
  ])('%s', async (_name, limits, pausesMs, expected) => {
    const { get } = await start(stream({ http, ...limits }), withPauses(...pausesMs))
    expect(await textOf(await get())).toBe(expected)
  })

  it('completes if the client needs longer than 30 s for one large item', async () => {
    const { get } = await start(stream({ http }), async function* () {
      yield new Uint8Array(200_000)
    })
    let size = 0
    for await (const chunk of (await get()).body ?? []) {
      size += chunk.length
      await net.advance(chunk.length / 5)
    }
    expect(size).toBe(200_000)
  })

  it.each([
    ['for 30 s', {}, 29_000],
    ['until an explicit timeout', { timeout: 5_000 }, 4_000],
  ])('is cancelled and aborted if the client stops reading %s', async (_condition, limits, beforeLimitMs) => {
    let isRunning = true
    const { get } = await start(stream({ http, window: 1, ...limits }), async function* () {
      try {
        for (;;) yield 'x'
      } finally {
        isRunning = false
      }
    })
    let isAborted = false
    const reader = ((await get()).body as ReadableStream).getReader()
    reader.closed.catch(() => (isAborted = true))
    await net.advance(beforeLimitMs)
    expect([isRunning, isAborted]).toEqual([true, false])
    await net.advance(2_000)
    expect([isRunning, isAborted]).toEqual([false, true])
  })
})

describe('an upload', () => {
  /** Uploads one byte every 8 s, and returns the status and the body of the response. */
  async function upload(definition: Method | Stream, handler: (...args: never[]) => unknown, bytes: number) {
    const { send } = await start(definition, handler)
    let sent = 0
    const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
      await net.sleep(8_000)
      controller.enqueue(Uint8Array.of(1))
      if (++sent === bytes) controller.close()
    }
    const body = new ReadableStream({ pull }, { highWaterMark: 0 })
    const response = await net.run(send({ method: 'PUT', body, duplex: 'half' }), { timeout: 200_000 })
    return [response.status, JSON.parse(await textOf(response))]
  }

  async function countBytes(_input: unknown, bytes: AsyncIterable<Uint8Array>): Promise<number> {
    let size = 0
    for await (const chunk of bytes) size += chunk.length
    return size
  }

  it('completes if it keeps moving for longer than 30 s', async () => {
    expect(await upload(method({ http: 'PUT /', input: z.void(), upload: true }), countBytes, 5)).toEqual([200, 5])
  })

  it('to a streaming method completes although the first item takes longer than 30 s', async () => {
    const handler = async function* (input: unknown, bytes: AsyncIterable<Uint8Array>) {
      yield await countBytes(input, bytes)
    }
    expect(await upload(stream({ http: 'PUT /', input: z.void(), upload: true }), handler, 5)).toEqual([200, 5])
  })

  it('gets status 504 at an explicit timeout although it keeps moving', async () => {
    const result = await upload(
      method({ http: 'PUT /', input: z.void(), upload: true, timeout: 20_000 }),
      countBytes,
      5,
    )
    expect(result).toMatchObject([504, { code: 'DEADLINE_EXCEEDED' }])
  })

  it('gets status 504 and is cancelled if its handler stalls for 30 s', async () => {
    let signal: AbortSignal | undefined
    const stall = (): Promise<void> => {
      signal = currentCall()?.signal
      return net.sleep(35_000)
    }
    const result = await upload(method({ http: 'PUT /', input: z.void(), upload: true }), stall, 1)
    expect(result).toMatchObject([504, { code: 'DEADLINE_EXCEEDED', executed: 'maybe' }])
    expect(signal?.aborted).toBe(true)
  })
})
