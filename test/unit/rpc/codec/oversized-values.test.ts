/** A value above the size limit is refused once the encoder reaches the limit, so the rest of it is never read. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

interface Reports {
  take(rows: object[]): void
}

const PAGE = 'x'.repeat(20_000)

describe('a node', () => {
  let net: TestNetwork
  let caller: ShoalNode
  let provider: ShoalNode
  let tailReads: number

  /** Returns 20 kB per row. Only an encoder that continues far beyond the limit reads the last row. */
  function rows(length = 2_000): object[] {
    const tail = Object.defineProperty({}, 'page', { enumerable: true, get: () => ++tailReads })
    return [...Array.from({ length }, (_, id) => ({ id, at: new Date(id), page: PAGE })), tail]
  }

  async function firstItem(node: ShoalNode): Promise<unknown> {
    for await (const item of node.streamCb('reports', 'feed', [])) return item
    return undefined
  }

  beforeEach(async () => {
    tailReads = 0
    net = createTestNetwork()
    caller = await net.node({ name: 'caller' })
    provider = await net.node({ name: 'provider' })
    provider.on('fault', () => {})
    await provider.provide('reports', {
      take: () => {},
      list: rows,
      async *feed() {
        yield rows()
      },
    })
    await provider.subscribe('report', () => {})
    await provider.subscribe('job', () => {}, { group: 'workers', retries: 2 })
    await net.settled()
  })
  afterEach(() => net.close())

  it.each<[string, () => Promise<unknown>, string, string]>([
    ['arguments', () => caller.callCb('reports', 'take', [rows()]), 'no', 'a stream of small chunks'],
    [
      "a client's arguments",
      async () => {
        const reports = (await net.client()).stub<Reports>('reports')
        await reports.take([])
        return reports.take(rows())
      },
      'no',
      'a stream of small chunks',
    ],
    ['a result', () => caller.callCb('reports', 'list', []), 'yes', 'a stream of small chunks'],
    ['a stream item', () => firstItem(caller), 'yes', 'send smaller items'],
    ['an event', () => caller.publish('report', rows()), 'no', 'a stream of small chunks'],
    ['an event for a group', () => caller.publish('job', rows()), 'no', 'publish a reference'],
    ['cloned arguments', () => provider.callCb('reports', 'take', [rows()]), 'no', 'a stream of small chunks'],
    ['a cloned result', () => provider.callCb('reports', 'list', []), 'yes', 'a stream of small chunks'],
    ['a cloned stream item', () => firstItem(provider), 'yes', 'send smaller items'],
  ])('refuses %s above the limit without reading the rest', async (_, send, executed, remedy) => {
    await net.run(caller.callCb('reports', 'take', []))

    const error = await net.run(rejection(send()))

    expect(error).toMatchObject({ code: 'TOO_LARGE', executed, message: expect.stringContaining(remedy) })
    expect(tailReads).toBe(0)
  })

  it('advises a stream of small chunks if one buffer exceeds the limit', async () => {
    const file = new Uint8Array(17_000_000)
    await provider.provide('files', { put: () => {}, get: () => file })
    await net.settled()
    for (const node of [caller, provider]) {
      await expect(net.run(node.callCb('files', 'put', [file]))).rejects.toThrow('a stream of small chunks')
      await expect(net.run(node.callCb('files', 'get', []))).rejects.toThrow('a stream of small chunks')
    }
  })

  it.each(['waits for a connection', 'has a connection', 'is local'])(
    'encodes oversized arguments only once if the call %s',
    async (kind) => {
      let headReads = 0
      const head = Object.defineProperty({}, 'page', { enumerable: true, get: () => ++headReads })
      const reports = (kind === 'is local' ? provider : await net.client()).stub<Reports>('reports')
      if (kind === 'has a connection') await net.run(reports.take([]))
      const error = await net.run(rejection(reports.take([head, ...rows()])))
      expect(error).toMatchObject({ code: 'TOO_LARGE', executed: 'no', message: expect.stringContaining('16842752') })
      expect([headReads, tailReads]).toEqual([1, 0])
    },
  )
})

describe.each(['plain', 'records'] as const)('the default codec in the form %s', (form) => {
  const LIMIT = 10_000
  const encode = (value: unknown, bytesMax?: number): Uint8Array =>
    new PlainCodec({ payloadBytesMax: LIMIT }).encodeAs(form, value, 'v', bytesMax)

  it.each([100, 4_000, 9_000])('names a circular reference beside %i bytes of other data', (size) => {
    const user = { picture: Buffer.alloc(size), posts: [] as object[] }
    user.posts.push({ author: user })
    expect(() => encode(user, LIMIT)).toThrow('v.posts[0].author refers back to v')
  })

  it('refuses a deeply nested value at the limit', () => {
    let value: object = { data: Buffer.alloc(2 * LIMIT) }
    for (let depth = 0; depth < 40; depth++) value = { value }
    expect(() => encode(value, LIMIT)).toThrow('v takes more than the limit of 10000 bytes')
  })

  it.each([undefined, 3 * LIMIT])(
    'encodes a value above its own limit if the limit of the receiver is %s',
    (bytesMax) => {
      expect(encode([Buffer.alloc(2 * LIMIT)], bytesMax).length).toBeGreaterThan(2 * LIMIT)
    },
  )

  it('encodes a value that is within the limit only without bundled strings', () => {
    expect(encode(new Array(4_900).fill('a'), LIMIT).length).toBeLessThanOrEqual(LIMIT)
  })
})
