/** The memory that a quiet feed keeps. */
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import { afterEach, expect, it, vi } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, stream } from '../../../src/index.ts'
import { collect, FeedSource, Feeds } from '../../support/http/feed-source.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { onFault, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(async () => {
  await servers.close()
  await nodes.close()
})

it("a feed keeps neither its latest item nor that item's HTTP chunk in a block of Node's buffer pool", async () => {
  const node = await nodes.start('gateway')
  onFault(node, () => {}) // The feed is still open when its node closes.
  const source = new FeedSource()
  await source.provide(node)
  const { listener } = createGateway(node, [Feeds])
  const write = vi.fn<Socket['write']>()
  const url = await servers.listen((request, response) => {
    request.socket.write = write.mockImplementation(request.socket.write) as Socket['write']
    listener(request, response)
  })
  const viewer = collect((await fetch(`${url}/1`)).body)
  await until('the first item has arrived', () => viewer.text === '0\n')
  source.send(1)
  await until('the second item has arrived', () => viewer.text === '0\n1\n')

  // The socket gets the very buffers that the feed keeps.
  const items = write.mock.calls.flatMap(([chunk]) =>
    Buffer.isBuffer(chunk) && /\d\n/.test(`${chunk}`) ? [chunk] : [],
  )
  expect(items.map((chunk) => [String(chunk), chunk.buffer.byteLength])).toEqual([
    ['0\n', 2],
    ['2\r\n1\n\r\n', 7],
  ])
})

it.each([true, false])(
  'the chunk that a Fetch API server keeps has its own memory, with shared: %s',
  async (shared) => {
    const watch = stream({ http: { route: 'GET /', shared }, timeout: Number.POSITIVE_INFINITY })
    const Boards = defineService('boards', { version: '1.0.0' }, { watch })
    const node = await nodes.start('gateway')
    await node.provide(Boards, {
      async *watch() {
        yield 1
      },
    })
    const { body } = await createGateway(node, [Boards]).fetch(new Request('http://shop.test/'))
    const chunks: Buffer[] = await Readable.from(body!).toArray()
    expect(chunks.map((chunk) => [String(chunk), chunk.buffer.byteLength])).toEqual([['1\n', 2]])
  },
)
