/** Which POST requests of web pages the gateway refuses, and what it advises. Forms are in `forms.test.ts`. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { GatewayOptions } from '../../../../src/http/index.ts'
import { type HttpOptions, method } from '../../../../src/index.ts'
import { bodyGateway, JSON_BODY } from '../../../support/http/http-bodies.ts'

const OTHER = { origin: 'https://other.test', 'sec-fetch-site': 'cross-site' }
const NOTHING = new Uint8Array()
const input = z.unknown()
const PLAIN = method({ http: 'POST /', input })
const UPLOAD = method({ http: 'POST /', input, upload: true })
const REFUSED = { status: 403, code: 'CROSS_ORIGIN', input: undefined }

describe('a POST from another origin', () => {
  it('is refused with every media type that needs no preflight, on a JSON route and on an upload route', async () => {
    const types = [
      'text/plain',
      'Text/Plain ; charset=utf-8',
      'text/plain; application/json',
      'application/x-www-form-urlencoded',
      'multipart/form-data; boundary=a',
      'text/ping',
      'application/csp-report',
      '',
    ]
    for (const { post } of [await bodyGateway(PLAIN), await bodyGateway(UPLOAD)]) {
      expect(await post(NOTHING, OTHER, '/?to=a')).toMatchObject(REFUSED)
      for (const type of types)
        expect(await post(NOTHING, { ...OTHER, 'content-type': type }, '/?to=a'), type).toMatchObject(REFUSED)
    }
  })

  it('is served if its media type or a bearer token has made the browser ask first', async () => {
    const { post } = await bodyGateway(UPLOAD)
    const cases: [Record<string, string>, number][] = [
      [JSON_BODY, 204],
      [{ 'content-type': 'image/png' }, 204],
      [{ authorization: 'Bearer 1' }, 204],
      [{ authorization: 'Basic YTpi' }, 403],
      [{ authorization: 'Negotiate YQ==' }, 403],
    ]
    for (const [headers, status] of cases)
      expect([headers, (await post(NOTHING, { ...OTHER, ...headers })).status]).toEqual([headers, status])
  })

  it('is served if the route lists that origin, or if it takes the list of the gateway', async () => {
    const listed = { origins: [OTHER.origin] }
    const cases: [GatewayOptions['forms'], HttpOptions['forms'], number][] = [
      [listed, undefined, 204],
      [listed, 'raw', 204],
      [undefined, listed, 204],
      [undefined, 'raw', 403],
      [listed, false, 403],
      [listed, { origins: ['https://app.test'] }, 403],
    ]
    for (const [ofGateway, forms, status] of cases) {
      const { post } = await bodyGateway(method({ http: { route: 'POST /', forms }, input, upload: true }), {
        forms: ofGateway,
      })
      expect([ofGateway, forms, (await post('text', OTHER)).status]).toEqual([ofGateway, forms, status])
    }
  })
})

it.each(['PUT', 'PATCH', 'DELETE'])(
  'a %s from another origin is served, because it needs a preflight',
  async (verb) => {
    const { net, gateway } = await bodyGateway(method({ http: `${verb} /`, input }))
    const response = await net.run(gateway.fetch(new Request('http://shop.test/', { method: verb, headers: OTHER })))
    expect(response.status).toBe(204)
  },
)

it('a page on plain HTTP is served if X-Forwarded-Host has the host and port of its origin', async () => {
  const { post } = await bodyGateway(PLAIN)
  const cases: [origin: string, forwarded: string, status: number][] = [
    ['http://wiki.test:8080', 'wiki.test:8080', 204],
    ['http://wiki.test', 'Wiki.test:80', 204],
    ['http://wiki.test', 'wiki.test , inner-proxy.test', 204],
    ['http://shop.test', 'wiki.test', 204],
    ['http://wiki.test:8080', 'wiki.test', 403],
    ['http://other.test', 'wiki.test', 403],
    ['http://other.test', '', 403],
    ['null', 'null', 403],
  ]
  for (const [origin, forwarded, status] of cases) {
    const outcome = await post(NOTHING, { origin, 'x-forwarded-host': forwarded })
    expect([origin, forwarded, outcome.status]).toEqual([origin, forwarded, status])
  }
  expect(await post(NOTHING, { ...OTHER, 'x-forwarded-host': 'other.test' })).toMatchObject(REFUSED)
})

it('a refusal names the remedy that fits the request', async () => {
  const { post } = await bodyGateway(PLAIN)
  const detailOf = async (headers: Record<string, string>) => (await post(NOTHING, headers)).detail
  expect(await detailOf(OTHER)).toMatch(/'https:\/\/other.test'.* forms.origins$/)
  expect(await detailOf({ origin: 'http://wiki.test' })).toMatch(
    /'http:\/\/wiki.test'.* forms.origins.* X-Forwarded-Host$/,
  )
  expect(await detailOf({ origin: 'null' })).toContain('referrer policy strict-origin')
})

it('serves the listed origin of an app that has its own scheme', async () => {
  const origin = 'capacitor://localhost'
  const { post } = await bodyGateway(method({ http: { route: 'POST /', forms: { origins: [origin] } }, input }))
  expect((await post(NOTHING, { ...OTHER, origin })).status).toBe(204)
  expect(await post(NOTHING, OTHER)).toMatchObject({ status: 403 })
})
