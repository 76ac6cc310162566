/** The gateway's use of the memory budget. The provider runs on another node, so the gateway's node holds only bodies. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { budgetOf } from '../../../../src/base/memory-budget.ts'
import type { Inbound } from '../../../../src/http/adapters/inbound.ts'
import { createGateway, type Gateway } from '../../../../src/http/index.ts'
import { createRouteCaller } from '../../../../src/http/route-caller.ts'
import { routesOf } from '../../../../src/http/routes.ts'
import { defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { assumeHeapLimit } from '../../../support/heap-limit.ts'

const input = z.object({ text: z.string() })
const Notes = defineService(
  'notes',
  { version: '1.0.0' },
  {
    save: method({ http: 'POST /save', input }),
    count: method({ http: 'POST /count', input }),
    watch: stream({ http: 'POST /watch', input, output: z.number() }),
    attach: method({ http: { route: 'POST /attach', maxBodyBytes: 2 ** 24 }, input: input.partial(), upload: true }),
  },
)
const NOTE = { text: 'n'.repeat(250_000) }
const JSON_HEADERS = { 'content-type': 'application/json' }

let net: TestNetwork
let web: ShoalNode
let gateway: Gateway
let faults: string[]
let recover: () => void
let usedAtLastChunk: number
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  const provider = await net.node()
  assumeHeapLimit(4)
  faults = []
  web = (await net.node()).on('fault', ({ message }) => faults.push(message))
  const database = new Promise<void>((resolve) => (recover = resolve))
  const handlers = {
    save: () => database,
    count: ({ text }: typeof NOTE) => text.length,
    async *watch() {
      yield 1
      await database
    },
    async attach(_input: unknown, chunks: AsyncIterable<Uint8Array>) {
      for await (const _chunk of chunks) usedAtLastChunk = used()
    },
  }
  await net.run(provider.provide(Notes, handlers as never))
  await net.settled()
  gateway = createGateway(web, [Notes], { forms: true })
})
afterEach(async () => {
  recover()
  vi.unstubAllEnvs()
  await net.close()
})

const used = (): number => web.inspect().memory.budgetUsed
const post = (path: string, body: unknown = JSON.stringify(NOTE), init: RequestInit = { headers: JSON_HEADERS }) =>
  gateway.fetch(
    new Request(`http://shop.test${path}`, { method: 'POST', body, duplex: 'half', ...init } as RequestInit),
  )

/** Lets the gateway read what has been sent, and make its calls. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await nextTurn()
  await net.advance(10)
}

/** A body without a length, which sends `start` and then stalls. */
function stalledBody(start: string) {
  let controller!: ReadableStreamDefaultController
  const body = new ReadableStream({
    start(given) {
      controller = given
    },
  })
  controller.enqueue(Buffer.from(start))
  return { body, controller }
}

describe('a route whose bodies fill the memory budget', () => {
  it('answers 503, reports one fault, leaves other requests working, and recovers', async () => {
    const flood = Array.from({ length: 14 }, () => post('/save'))
    const small = post('/save', '{"text":"short"}')
    await settle()
    const refused = await post('/save')
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1'])
    expect(await refused.json()).toMatchObject({
      code: 'OVERLOADED',
      executed: 'no',
      detail: expect.not.stringContaining('heap'),
    })
    expect(faults).toEqual([expect.stringMatching(/'POST \/save'.*request bodies.*--max-old-space-size/)])
    expect((await net.run(post('/count'))).status).toBe(200)

    recover()
    const statuses = (await net.run(Promise.all(flood))).map(({ status }) => status)
    expect([new Set(statuses), (await net.run(small)).status, used()]).toEqual([new Set([204, 503]), 204, 0])
    expect((await net.run(post('/save'))).status).toBe(204)
  })

  it('refuses a body before it has arrived completely', async () => {
    const flood = Array.from({ length: 14 }, () => post('/save'))
    await settle()
    const { status } = await post('/save', stalledBody(' '.repeat(2_000)).body)
    recover()
    await net.run(Promise.all(flood))
    expect([status, used()]).toEqual([503, 0])
  })
})

describe('the gateway charges', () => {
  it('nothing for a small body', async () => {
    const response = post('/save', JSON.stringify({ text: 'n'.repeat(1_000) }))
    await settle()
    expect(used()).toBe(0)
    recover()
    await net.run(response)
  })

  it.each([
    ['JSON', 'application/json', '{"text":"'],
    ['a URL-encoded form', 'application/x-www-form-urlencoded', 'text='],
    [
      'a multipart form',
      'multipart/form-data; boundary=b',
      '--b\r\nContent-Disposition: form-data; name="text"\r\n\r\n',
    ],
  ])('%s while it arrives, until the client disconnects', async (_format, type, start) => {
    const { body, controller } = stalledBody(start + 'n'.repeat(100_000))
    const response = post('/save', body, { headers: { 'content-type': type } })
    await settle()
    expect(used()).toBeGreaterThan(0)
    controller.error(new Error('disconnected'))
    expect([(await response).status, used()]).toEqual([400, 0])
  })

  it('a body that a framework has decompressed and parsed, until its call times out', async () => {
    const headers: Record<string, string> = { ...JSON_HEADERS, 'content-encoding': 'gzip', 'content-length': '900' }
    const request = {
      signal: new AbortController().signal,
      header: (name: string) => headers[name],
      body: () => ({ read: NOTE }),
    }
    const route = { ...routesOf([Notes]).find(({ method }) => method === 'save'), mayLackContract: () => false }
    const reply = createRouteCaller(web, {})(request as unknown as Inbound, route as never, ['save'], '')
    await settle()
    expect(used()).toBeGreaterThan(0.1)
    expect([(await net.run(reply)).status, used()]).toEqual([504, 0])
  })

  it.each(['ends', 'is cancelled', 'loses its client', 'is never read'])(
    'the input of a stream until it %s',
    async (end) => {
      const client = new AbortController()
      const response = await net.run(post('/watch', undefined, { headers: JSON_HEADERS, signal: client.signal }))
      expect(used()).toBeGreaterThan(0.1)
      if (end === 'ends') {
        recover()
        await net.run(response.text())
      } else if (end === 'is cancelled') await response.body?.cancel()
      else if (end === 'loses its client') client.abort()
      else await net.advance(31_000)
      await settle()
      expect(used()).toBe(0)
    },
  )

  it('the fields of an upload, but not its file', async () => {
    const form = new FormData()
    form.set('text', NOTE.text)
    form.set('file', new File(['file'], 'a.txt'))
    const encoded = new Response(form)
    const init = { headers: encoded.headers }
    expect((await net.run(post('/attach', await encoded.arrayBuffer(), init))).status).toBe(204)
    expect([usedAtLastChunk > 0.1, used()]).toEqual([true, 0])
    const charge = vi.spyOn(budgetOf(web), 'charge')
    expect((await net.run(post('/attach', Buffer.alloc(100_000), {}))).status).toBe(204)
    expect(charge.mock.calls.filter(([account]) => Object(account).route === 'POST /attach')).toEqual([])
  })
})
