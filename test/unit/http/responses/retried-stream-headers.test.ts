/** The response headers of a stream that fails over before its first item. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createGateway, setResponse } from '../../../../src/http/index.ts'
import { defineService, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Reports = defineService(
  'reports',
  { version: '1.0.0' },
  {
    read: stream<[], string>({
      idempotent: true,
      timeout: Number.POSITIVE_INFINITY,
      http: { route: 'GET /report', type: 'text/csv' },
    }),
  },
)

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

/** The first instance sets the ETag "first" and crashes. The second sets `secondTag`, if given, and sends an item. */
async function download(crashAfterMs: number, secondTag?: string) {
  const gateway = await net.node()
  gateway.on('fault', () => {})
  let attempts = 0
  for (const node of [await net.node(), await net.node()]) {
    async function* read(): AsyncGenerator<string> {
      const etag = ++attempts === 1 ? '"first"' : secondTag
      if (etag !== undefined) setResponse({ headers: { etag } })
      if (attempts === 1) await net.sleep(crashAfterMs).then(() => net.crash(node))
      await net.sleep(2_000)
      yield 'rows'
    }
    await net.run(node.provide(Reports, { read }))
  }
  await net.settled()
  const response = await net.run(createGateway(gateway, [Reports]).fetch(new Request('http://shop.test/report')))
  const body = response.text().catch(() => 'aborted')
  // The gateway aborts a response after a delay in real time, which the time limit of `net.run` can overtake.
  await net.advance(10_000)
  return { etag: response.headers.get('etag'), body: await body }
}

it('a response that starts after the failover has no header of the failed instance', async () => {
  expect(await download(100)).toEqual({ etag: null, body: 'rows' })
})

it.each(['"second"', undefined])('a response that has started is aborted if the next ETag is %s', async (etag) => {
  expect(await download(1_200, etag)).toEqual({ etag: '"first"', body: 'aborted' })
})

it('a response that has started continues if the next instance sets the same headers', async () => {
  expect(await download(1_200, '"first"')).toEqual({ etag: '"first"', body: 'rows' })
})
