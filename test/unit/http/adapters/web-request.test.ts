/** The web `Request` that the option `headers` receives from a Node.js server. */
import type { IncomingMessage } from 'node:http'
import { expect, it } from 'vitest'
import { requestOf } from '../../../../src/http/adapters/web-request.ts'

const request = (headers: object): Request =>
  requestOf({ method: 'PUT', headers, socket: {} } as IncomingMessage, '/a/../orders?q=a b')

it('has the method, the normalized URL and the headers of the incoming request', () => {
  const fields = { host: 'Shop.test:80', authorization: 'ada', cookie: 'a=1; b=2' }
  const { method, url, headers } = request(fields)
  expect([method, url, Object.fromEntries(headers)]).toEqual(['PUT', 'http://shop.test/orders?q=a%20b', fields])
})

it.each(['[', 'a:99999', 'user@a', 'a b', ''])('the Host header %j is rejected with 400', (host) => {
  expect(() => request({ host })).toThrow(expect.objectContaining({ status: 400 }))
})
