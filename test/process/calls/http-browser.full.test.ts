/** The HTTP gateway as real Chromium uses it: forms, session cookies and `EventSource`. */
import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, createServer as createTcpServer } from 'node:net'
import { pipeline } from 'node:stream'
import fastifyCookie from '@fastify/cookie'
import fastifySession from '@fastify/session'
import Fastify, { type FastifyRequest } from 'fastify'
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway, type RequestTarget } from '../../../src/http/index.ts'
import { currentCall, defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { WebServer } from '../../../src/node/shutdown/web-server.ts'
import { Browser } from '../../support/cli/browser.ts'
import { recipeText } from '../../support/docs/recipe.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const PATIENT = { within: 60_000 }
const nodes = new TestNodes()
const servers = new WebServers()

/** Starts a node whose faults are expected, because requests fail while services restart. */
const startNode = async (name: string): Promise<ShoalNode> => (await nodes.start(name)).on('fault', () => {})

describe.skipIf(Browser.isMissing())('the HTTP gateway in Chromium', { timeout: 120_000 }, () => {
  let page: Browser

  beforeAll(async () => {
    page = await Browser.open('about:blank')
  }, 60_000)
  afterAll(() => page?.close())
  afterEach(async () => {
    await page.send('Page.navigate', { url: 'about:blank' })
    await servers.close()
    await nodes.close()
  })

  /** Waits until the browser has loaded `url`, and returns the text of that page. */
  async function loaded(url: string): Promise<unknown> {
    const isLoaded = `location.href === '${url}' && document.readyState === 'complete'`
    // An expression fails if the page is replaced while it runs.
    await until(`${url} has loaded`, () => page.read(isLoaded).catch(() => false), PATIENT)
    return page.read(`(document.querySelector('pre') ?? document.body).textContent`)
  }

  async function visit(url: string): Promise<unknown> {
    await page.send('Page.navigate', { url })
    return loaded(url)
  }

  const pageOf = (path: string) =>
    method<[], string>({ http: { route: `GET ${path}`, type: 'text/html; charset=utf-8' } })

  it('submits a form with a file, a checkbox and an empty optional field', async () => {
    const photo = z.object({ name: z.string(), type: z.string(), bytes: z.instanceof(Uint8Array) })
    const input = z.object({ title: z.string(), isPublic: z.boolean(), year: z.int().optional(), photo })
    const add = method({ http: { route: 'POST /photos', forms: true }, input, output: z.string() })
    const Album = defineService('album', { version: '1.0.0' }, { form: pageOf('/new'), add })
    const node = await startNode('album')
    const received: unknown[] = []
    await node.provide(Album, {
      form: () => `<form method="post" action="/photos" enctype="multipart/form-data">
        <input name="title" value="Café"> <input name="isPublic" type="checkbox" checked>
        <input name="year" type="number"> <input name="photo" type="file">
      </form>`,
      add: ({ photo, ...fields }) => {
        received.push({ ...fields, photo: { ...photo, bytes: [...photo.bytes] } })
        return 'saved'
      },
    })
    const url = await servers.listen(createGateway(node, [Album]).listener)
    const bytes = [0, 255, 13, 10, 45, 45, 13, 10]

    await visit(`${url}/new`)
    await page.read(`{
      const chosen = new DataTransfer()
      chosen.items.add(new File([new Uint8Array([${bytes}])], 'été 1.png', { type: 'image/png' }))
      document.forms[0].photo.files = chosen.files
      document.forms[0].submit()
    }`)
    expect(await loaded(`${url}/photos`)).toBe('"saved"')
    expect(received).toEqual([
      { title: 'Café', isPublic: true, photo: { name: 'été 1.png', type: 'image/png', bytes } },
    ])
  })

  it('stays logged in with @fastify/session after a login through the gateway', async () => {
    const Account = defineService(
      'account',
      { version: '1.0.0' },
      {
        form: pageOf('/form'),
        logIn: method<[], string>({ http: { route: 'POST /login', forms: true }, input: z.void() }),
        whoAmI: method<[], string>({ http: 'GET /me' }),
      },
    )
    const node = await startNode('account')
    await node.provide(Account, {
      form: () => '<form method="post" action="/login"></form>',
      logIn: () => 'welcome',
      whoAmI: () => currentCall()?.headers['user'] ?? 'nobody',
    })
    const headers = (_request: Request, { method, context }: RequestTarget<FastifyRequest>) => {
      const session = context.session as { user?: string }
      if (method === 'logIn') session.user = 'ada'
      return { user: session.user }
    }
    const app = Fastify({ forceCloseConnections: true })
    onTestFinished(() => app.close())
    await app.register(fastifyCookie)
    await app.register(fastifySession, { secret: 's'.repeat(32), cookie: { secure: false }, saveUninitialized: false })
    await app.register(createGateway(node, [Account], { headers }).fastify)
    const url = await app.listen({ port: 0, host: '127.0.0.1' })

    expect(await visit(`${url}/me`)).toBe('"nobody"')
    await visit(`${url}/form`)
    await page.read('document.forms[0].submit()')
    expect(await loaded(`${url}/login`)).toBe('"welcome"')
    expect(await visit(`${url}/me`)).toBe('"ada"')
  })

  describe("with the guide's script that reopens an EventSource", () => {
    /** Records the sources of the page, and holds its timers until the test runs them. */
    const SPY = `<script>
      var sources = [], timers = []
      setTimeout = (run) => timers.push(run)
      EventSource = class extends EventSource {
        constructor(url) { sources.push(super(url)) }
      }
    </script>`
    const hasClosed = () => until('the source has closed', () => page.read('sources[0]?.readyState === 2'), PATIENT)
    const shown = () => page.read(`document.querySelector('output').value`)

    /** Opens the page behind a proxy, which responds with 502 while `isDown` returns true. */
    async function open(idempotent: boolean, feed: () => AsyncGenerator<{ price: number }>, isDown = () => false) {
      const definition = stream<[], { price: number }>({ http: 'GET /lots/7/feed', idempotent })
      const Lots = defineService('lots', { version: '1.0.0' }, { page: pageOf('/'), feed: definition })
      const node = await startNode('lots')
      await node.provide(Lots, {
        page: () => SPY + recipeText('http-streams', '<output></output>\n<script type="module">\n  function watch'),
        feed,
      })
      const { listener } = createGateway(node, [Lots])
      const url = await servers.listen((request, response) =>
        request.url !== '/' && isDown() ? void response.writeHead(502).end() : listener(request, response),
      )
      await visit(`${url}/`)
    }

    it('reopens a feed that a proxy has refused', async () => {
      let isDown = true
      async function* feed() {
        yield { price: 100 }
      }
      await open(true, feed, () => isDown)
      await hasClosed()
      isDown = false
      expect(await page.read('timers.splice(0).map((run) => run()).length')).toBe(1)
      await until('the page shows the price', async () => (await shown()) === '100', PATIENT)
    })

    it('does not reopen a stream that must run once, after it has failed', async () => {
      let runs = 0
      await open(false, async function* () {
        yield { price: ++runs }
        throw new Error('the database is down')
      })
      await hasClosed()
      expect([await shown(), await page.read('timers.length'), runs]).toEqual(['1', 0, 1])
    })
  })

  it('misses and repeats no event across restarts of the service and the gateway', async () => {
    const News = defineService(
      'news',
      { version: '1.0.0' },
      {
        page: pageOf('/'),
        feed: stream<[], { id: number }>({ http: 'GET /feed', timeout: Number.POSITIVE_INFINITY }),
        summary: stream<[], string>({ http: 'GET /summary' }),
      },
    )
    // The counter stands for a log in a database, which all instances share.
    const log = Object.assign(new EventEmitter(), { lastId: 0 })
    let summaryRuns = 0
    const startProvider = async (name: string): Promise<ShoalNode> => {
      const node = await startNode(name)
      await node.provide(News, {
        page: () => `<script>
          var ids = [], statuses = [], feed = new EventSource('/feed'), summary = new EventSource('/summary')
          feed.onmessage = ({ data }) => ids.push(JSON.parse(data).id)
          feed.onerror = ({ data }) => data && statuses.push(JSON.parse(data).status + ' ' + JSON.parse(data).executed)
        </script>`,
        async *feed() {
          const { headers, drainSignal } = currentCall()!
          for (let id = Number(headers['last-event-id'] ?? 0); !drainSignal.aborted;)
            if (id < log.lastId) yield { id: ++id }
            else await once(log, 'appended', { signal: drainSignal }).catch(() => {})
        },
        async *summary() {
          yield `run ${++summaryRuns}`
        },
      })
      return node
    }
    const startGateway = async (name: string) => {
      const node = await startNode(name)
      await node.waitForServices([News])
      const server = createServer(createGateway(node, [News]).listener)
      const webServer = new WebServer(server) // `closeOnSignal` stops servers with this class.
      const port = Number(new URL(await servers.listen(server)).port)
      return { node, port, stop: () => webServer.stop({ delayMs: 0, drainMs: 5_000 }).then(() => node.shutdown()) }
    }
    const append = (): void => {
      log.lastId += 3
      log.emit('appended')
    }
    const hasCaughtUp = () =>
      until(`the page has event ${log.lastId}`, () => page.read(`ids.includes(${log.lastId})`), PATIENT)

    await startNode('seed')
    const first = await startProvider('news-1')
    let gateway = await startGateway('gateway-1')
    const balancer = createTcpServer((client) => pipeline(client, connect(gateway.port, '127.0.0.1'), client, () => {}))
    onTestFinished(() => void balancer.close())
    await once(balancer.listen(0, '127.0.0.1'), 'listening')
    await visit(`http://127.0.0.1:${(balancer.address() as AddressInfo).port}/`)
    append()
    await hasCaughtUp()
    await until('the summary has run', () => summaryRuns > 0, PATIENT)

    // The service is replaced, and the new instance starts first.
    const second = await startProvider('news-2')
    await gateway.node.waitForServices([News], { min: 2 })
    await first.shutdown()
    append()
    await hasCaughtUp()

    // The gateway is replaced.
    const oldGateway = gateway
    gateway = await startGateway('gateway-2')
    await oldGateway.stop()
    append()
    await hasCaughtUp()

    // The only instance restarts, and the page reconnects while there is none.
    await page.read('statuses = []')
    await second.shutdown()
    append()
    await until('the page has been refused', () => page.read(`statuses.includes('503 no')`), PATIENT)
    await startProvider('news-3')
    await hasCaughtUp()

    expect(await page.read('ids')).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])
    await until('the finished stream has closed', () => page.read('summary.readyState === EventSource.CLOSED'), PATIENT)
    expect(summaryRuns).toBe(1)
  })
})
