import { randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { DRILLS, type RunningShop, shopMissing, startShop } from '../../support/docs/example-shop.ts'
import { until } from '../../support/until.ts'

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
}

/** The body of an OTLP request in JSON. */
interface Export {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: readonly { key: string; value: { stringValue?: string } }[] }
    readonly scopeSpans: readonly { readonly spans: readonly Span[] }[]
  }[]
}

const read = (file: string): string => readFileSync(new URL(`../../../examples/shop/${file}`, import.meta.url), 'utf8')

it('the README has the drills that the tests run', () => {
  const commands = Object.values(DRILLS).map((args) => `npx shoal publish ${args.join(' ')} --cluster shop`)
  expect(read('README.md').match(/npx shoal publish [^`\n]+/g)).toEqual(commands)
})

it('the lock file names no registry', () => {
  expect(read('package-lock.json').match(/"resolved": "[^"]*"/g)).toEqual(['"resolved": "../.."'])
})

describe.skipIf(shopMissing)('the running example', () => {
  const spans: (Span & { readonly role: string | undefined })[] = []
  const collector = createServer(async (request, response) => {
    // A process that is killed can leave a request incomplete.
    const { resourceSpans } = (await json(request).catch(() => ({ resourceSpans: [] }))) as Export
    for (const { resource, scopeSpans } of resourceSpans) {
      const role = resource.attributes.find(({ key }) => key === 'service.name')?.value.stringValue
      for (const span of scopeSpans.flatMap((scope) => scope.spans)) spans.push({ ...span, role })
    }
    response.end('{}')
  })
  let shop: RunningShop

  beforeAll(async () => {
    await once(collector.listen(0, '127.0.0.1'), 'listening')
    const endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`
    shop = await startShop({
      OTEL_EXPORTER_OTLP_ENDPOINT: endpoint,
      LOG_LEVEL: 'debug',
      SHOAL_OPERATOR_TOKENS: randomUUID(),
    })
  })

  afterAll(async () => {
    await shop?.stop()
    collector.closeAllConnections()
    collector.close()
  })

  const eventually = <T>(what: string, poll: () => T | Promise<T>) =>
    until(what, poll, { within: 120_000, every: 100, show: () => shop.output().slice(-4_000) })
  const newTraceId = (): string => randomBytes(16).toString('hex')

  async function request(route: string, body?: object, traceId = newTraceId()) {
    const [method = '', path] = route.split(' ')
    const headers = { 'content-type': 'application/json', traceparent: `00-${traceId}-00000000000000aa-01` }
    const response = await fetch(`${shop.url}${path}`, { method, headers, body: body ? JSON.stringify(body) : null })
    return { status: response.status, text: await response.text(), traceId }
  }

  /** Repeats the request as a client would, because it can time out on a busy machine. */
  function answerTo(route: string, body?: object, traceId?: string) {
    return eventually(route, async () => {
      const response = await request(route, body, traceId)
      return response.status < 500 && response
    })
  }

  async function placeOrder() {
    const user = randomUUID()
    await answerTo(`PUT /users/${user}/cart/kettle`, { quantity: 2 })
    const route = `POST /users/${user}/orders`
    const body = { idempotencyKey: 'first', email: `${user}@example.com` }
    const { status, text, traceId } = await answerTo(route, body, newTraceId())
    expect([status, JSON.parse(text)]).toMatchObject([200, { cents: 7_800 }])
    const mailLine = (): string | undefined =>
      new RegExp(`^mailer .*"to":"${body.email}".*`, 'm').exec(shop.output())?.[0]
    return { route, body, text, traceId, mailLine }
  }

  it('serves health and metrics from every process', async () => {
    const urls = (): string[] => shop.output().match(/(?<=metrics are at )http:[^"]+/g) ?? []
    await eventually('all addresses are logged', () => urls().length === read('Procfile').match(/main\.js/g)?.length)
    for (const url of urls()) {
      await eventually(`${url} is ready`, async () => (await fetch(`${url}/ready`)).ok)
      expect(await (await fetch(`${url}/metrics`)).text()).toContain('shoal_members{')
    }
  })

  it('serves the page of shoal ui at the printed address', async () => {
    expect(await (await fetch(shop.uiUrl)).text()).toMatch(/<!doctype html>/i)
  })

  it('answers a repeated order with the first order, and a reused key with status 422', async () => {
    const { route, body, text } = await placeOrder()
    expect(await answerTo(route, body)).toMatchObject({ status: 200, text })
    expect(await answerTo(route, { ...body, email: 'other@example.com' })).toMatchObject({ status: 422 })
    expect(await answerTo(route, { ...body, idempotencyKey: 'second' })).toMatchObject({ status: 409 })
  })

  it('records one trace from the HTTP request through the outbox to the mail, and logs its ID', async () => {
    const { traceId, mailLine } = await placeOrder()
    expect(await eventually('the mail is sent', mailLine)).toContain(`"traceId":"${traceId}"`)
    await eventually('seven processes export spans whose parents are in the trace', () => {
      const trace = spans.filter((span) => span.traceId === traceId)
      const ids = new Set<string | undefined>(['00000000000000aa', ...trace.map(({ spanId }) => spanId)])
      const roles = [...new Set(trace.map(({ role }) => role))].sort().join(' ')
      return (
        roles === 'cart catalog checkout database jobs mailer web' && trace.every((span) => ids.has(span.parentSpanId))
      )
    })
  })

  it('keeps taking orders while an operator drains a checkout process', async () => {
    expect(await shop.cli('drain', 'checkout.2')).toContain('drained')
    await placeOrder()
    await shop.cli('resume', 'checkout.2')
  })

  it('keeps taking orders after a checkout process is killed', async () => {
    await shop.drill('kill')
    await eventually('the process dies', () => /^checkout\.1 +\| was terminated by SIGKILL/m.test(shop.output()))
    await placeOrder()
    shop.restart('checkout.1')
  })

  it('loses no confirmed order and no mail when the database process is killed', async () => {
    const isDead = (): boolean => /^database +\| was terminated by SIGKILL/m.test(shop.output())
    const orders = [await placeOrder()]
    const orderUntilKilled = async (): Promise<void> => {
      while (!isDead()) orders.push(await placeOrder())
    }
    const killAndRestart = async (): Promise<void> => {
      await shop.drill('killDatabase')
      await eventually('the process dies', isDead)
      expect(await answerTo('GET /products')).toMatchObject({ status: 200 })
      shop.restart('database')
    }
    await Promise.all([orderUntilKilled(), killAndRestart()])

    for (const { route, body, text } of orders) expect(await answerTo(route, body)).toMatchObject({ status: 200, text })
    await eventually('the mails are sent', () => orders.every(({ mailLine }) => mailLine()))
    expect(shop.output()).toMatch(/"orders":[1-9].*the database is open/)
  })

  it('delays product lookups in the slow drill', async () => {
    await shop.drill('slow')
    await eventually('a lookup is delayed', async () => {
      const startedAt = performance.now()
      return (await request('GET /products/kettle')).status === 200 && performance.now() - startedAt > 650
    })
    await shop.drill('endSlow')
  })

  it('fails some lookups once the canary gets calls', async () => {
    expect(shop.output()).not.toContain('the price of')
    await shop.drill('canary')
    await eventually('a lookup fails', async () => (await request('GET /products/teapot')).status === 500)
    await eventually('the error is logged', () => shop.output().includes('the price of'))
    await shop.drill('endCanary')
  })

  it('gives no wrong answer while the catalog is rolled back, and fails if no compatible instance is left', async () => {
    const route = 'GET /products?maxCents=1000'
    const search = async (): Promise<unknown> => JSON.parse((await answerTo(route)).text)
    await shop.drill('rollBackOne')
    await eventually('the old version runs', async () => /catalog.*1\.0\.0/.test(await shop.cli('services')))
    for (const products of await Promise.all(Array.from({ length: 10 }, search)))
      expect(products).toMatchObject([{ sku: 'sencha' }])

    await shop.drill('rollBackBoth')
    await eventually('a search fails', async () => (await request(route)).status === 503)
    // The first failure can come from the moment between two versions, and the gateway logs one failure in 10 s.
    await eventually('the log names both versions', async () => {
      await request(route)
      return /^web .*has version 1\.1\.0.*excludes the instances with 1\.0\.0/m.test(shop.output())
    })
    await shop.drill('endRollback')
    expect(await search()).toMatchObject([{ sku: 'sencha' }])
  })

  it('sends the waiting mails when the mail worker is back', async () => {
    await shop.drill('stopMailer')
    await eventually('the worker stops', () => /^mailer +\| was terminated by SIGTERM/m.test(shop.output()))
    const orders = await Promise.all(Array.from({ length: 12 }, placeOrder))
    expect(orders.filter(({ mailLine }) => mailLine())).toEqual([])
    shop.restart('mailer')
    await eventually('the mails are sent', () => orders.every(({ mailLine }) => mailLine()))
    expect(shop.output()).not.toContain('MaxListenersExceededWarning')
  })

  it('keeps taking orders during a batch job that starts all its calls at once', async () => {
    const result = (): string | undefined => /^jobs .*the batch job has finished.*/m.exec(shop.output())?.[0]
    await shop.drill('batch')
    const statuses: number[] = []
    await eventually('the job finishes', async () => {
      const user = randomUUID()
      await answerTo(`PUT /users/${user}/cart/kettle`, { quantity: 1 })
      const order = { idempotencyKey: 'first', email: `${user}@example.com` }
      statuses.push((await request(`POST /users/${user}/orders`, order)).status)
      return result()
    })
    expect(result()).toContain('"reviewed":2000,"failed":0')
    // An order can time out on a busy machine.
    expect(statuses.filter((status) => status !== 200).length).toBeLessThan(statuses.length / 20)
  })

  it('refuses searches under overload, and recovers', async () => {
    const from = shop.output().length
    await shop.drill('overload')
    await eventually('a search is refused', () => shop.output().includes('GET /products failed with status 503', from))
    await shop.drill('endOverload')
    expect(await answerTo('GET /products')).toMatchObject({ status: 200 })
  })

  it('exports the last spans when it is stopped', async () => {
    const { traceId } = await answerTo('GET /reports')
    await shop.stop()
    expect(spans.filter((span) => span.traceId === traceId).map(({ role }) => role)).toContain('database')
  })
})
