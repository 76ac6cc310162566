/** The origin check in each web server, with the CORS headers that the server's middleware has set. */
import type { RequestListener } from 'node:http'
import { Hono } from 'hono'
import { setCookie } from 'hono/cookie'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { Gateway } from '../../../src/http/index.ts'
import { provideBank, SERVERS } from '../../support/http/bank-servers.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const APP = 'https://app.test'
const nodes = new TestNodes()
const servers = new WebServers()
let gateway: Gateway
let calls: string[]

beforeAll(async () => {
  ;({ gateway, calls } = await provideBank(await nodes.start('bank')))
})
beforeEach(() => void calls.splice(0))
afterAll(async () => {
  await servers.close()
  await nodes.close()
})

const from = (origin: string) => ({ origin, 'sec-fetch-site': 'cross-site' })

async function post(
  url: string,
  headers: Record<string, string>,
  body: string | URLSearchParams | FormData | null = null,
) {
  const response = await fetch(url, { method: 'POST', headers, body })
  await response.arrayBuffer()
  return response.status
}

describe.each(Object.entries(SERVERS))('in %s', (_name, mount) => {
  it('a POST without a preflight runs only for its own origin, and for an origin that CORS allows', async () => {
    const url = await servers.listen(await mount(gateway, APP))
    const senders = { other: from('https://other.test'), app: from(APP), own: { origin: url }, program: {} }
    const statuses: number[][] = []
    for (const [to, given] of Object.entries(senders)) {
      const headers = { ...given, cookie: 'session=1' }
      statuses.push([
        await post(`${url}/transfers?to=${to}`, headers),
        await post(`${url}/receipts?to=${to}`, headers, 'text'),
      ])
    }
    expect(statuses).toEqual([
      [403, 403],
      [204, 204],
      [204, 204],
      [204, 204],
    ])
    expect(calls).toEqual(['app', 'app', 'own', 'own', 'program', 'program'])
  })
})

describe('CORS headers', () => {
  const serve = (headers: Record<string, string>): Promise<string> =>
    servers.listen(((request, response) => {
      response.setHeaders(new Headers(headers))
      gateway.listener(request, response)
    }) satisfies RequestListener)

  it.each([
    { allowed: '*', credentials: 'false', sent: {}, status: 204 },
    { allowed: APP, credentials: 'false', sent: {}, status: 204 },
    { allowed: 'https://admin.test', credentials: 'true', sent: {}, status: 403 },
    { allowed: 'https://admin.test', credentials: 'true', sent: { cookie: 'session=1' }, status: 403 },
    { allowed: '*', credentials: 'true', sent: { cookie: 'session=1' }, status: 403 },
    { allowed: '*', credentials: 'true', sent: { authorization: 'Basic YTpi' }, status: 403 },
    { allowed: '*', credentials: 'false', sent: { authorization: 'Token 1' }, status: 204 },
    { allowed: '*', credentials: 'false', sent: { authorization: 'Token 1', cookie: 'session=1' }, status: 403 },
    { allowed: APP, credentials: 'false', sent: { cookie: 'session=1' }, status: 403 },
  ])(
    'for $allowed with the credentials $credentials give $status to $sent',
    async ({ allowed, credentials, sent, status }) => {
      const url = await serve({
        'access-control-allow-origin': allowed,
        'access-control-allow-credentials': credentials,
      })
      expect(await post(`${url}/transfers?to=a`, { ...from(APP), ...sent })).toBe(status)
    },
  )

  it('do not allow a form', async () => {
    const url = await serve({ 'access-control-allow-origin': '*' })
    const form = new FormData()
    form.set('file', new Blob(['text']))
    expect([await post(`${url}/receipts?to=a`, from(APP), form), calls]).toEqual([403, []])
  })
})

it('a refusal in Hono keeps its media type and the cookies of middleware', async () => {
  const app = new Hono()
    .use((context, next) => {
      setCookie(context, 'language', 'en')
      return next()
    })
    .all('/*', gateway.hono)
  const { status, headers } = await app.request('/transfers?to=a', { method: 'POST', headers: from(APP) })
  expect([status, headers.get('content-type'), headers.getSetCookie()]).toEqual([
    403,
    'application/problem+json',
    ['language=en; Path=/'],
  ])
})
