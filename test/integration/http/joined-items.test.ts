/** The gateway joins the short items of one tick, and middleware that wraps the response still gets each item once. */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, it } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, stream } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

const Rows = defineService('rows', { version: '1.0.0' }, { list: stream<[], string>({ http: 'GET /rows' }) })

it.each<[string, (response: ServerResponse) => object, string]>([
  [
    'defers the end, as a session store does',
    (response) => {
      const end = response.end.bind(response)
      return { end: (text: string) => setImmediate(() => end(text)) }
    },
    '"a"\n"b"\n"c"\n',
  ],
  [
    'changes only what is passed to write',
    (response) => {
      const write = response.write.bind(response)
      return { write: (text: string) => write(text.toUpperCase()) }
    },
    '"A"\n"B"\n"C"\n',
  ],
])('behind middleware that %s', async (_what, wrappersOf, expected) => {
  await using net = createTestNetwork({ time: 'real' })
  const node = await net.node()
  await node.provide(Rows, {
    async *list() {
      yield* 'abc'
    },
  })
  const { listener } = createGateway(node, [Rows])
  await using server = createServer((request, response) => {
    listener(request, Object.assign(response, wrappersOf(response)))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/rows`)
  expect(await response.text()).toBe(expected)
})
