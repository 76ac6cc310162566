/** Request bodies on real connections: slow forms, and requests that the Fetch API cannot send. */
import { afterEach, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method } from '../../../src/index.ts'
import { part } from '../../support/http/http-bodies.ts'
import { exchange, WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(async () => {
  await servers.close()
  await nodes.close()
})

const input = z.object({ title: z.string().optional() })
const Notes = defineService(
  'notes',
  { version: '1.0.0' },
  {
    find: method({ http: 'GET /notes', input }),
    save: method({ http: 'POST /notes', input }),
    attach: method({ http: 'POST /files', upload: true, input: z.object({ id: z.int() }) }),
  },
)
const FORM = 'content-type: multipart/form-data; boundary=XyZ'

async function start(bodyTimeout?: number): Promise<string> {
  const node = await nodes.start('gateway')
  await node.provide(Notes, { find: () => {}, save: () => {}, attach: () => {} })
  return servers.listen(createGateway(node, [Notes], { forms: true, bodyTimeout }).listener)
}

function request(line: string, body: string, ...headers: string[]): string {
  return [`${line} HTTP/1.1`, 'host: a', `content-length: ${body.length}`, ...headers, '', body].join('\r\n')
}

it('a GET request with input in its body is refused, but an empty object is accepted', async () => {
  const url = await start()
  const get = (body: string) => exchange(url, request('GET /notes', body, 'connection: close'))
  expect(await get('{"title":"a"}')).toMatch(/^HTTP\/1.1 400 .*must not have a body/s)
  expect(await get('{}')).toMatch(/^HTTP\/1.1 204 /)
})

it('a multipart form that stalls gets a 408, and its connection is closed', async () => {
  const url = await start(50)
  const stalled = (line: string) => exchange(url, request(line, part('name="title"', 'abcdef'), FORM).slice(0, -4))
  for (const response of await Promise.all([stalled('POST /notes'), stalled('POST /files')]))
    expect(response).toMatch(/^HTTP\/1.1 408 /)
})
