/** Reply metadata travels from a handler to the callers that ask for it, locally and between nodes. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { addReplyMetadata, defineService, method, type ReplyMetadata, RpcError, stream } from '../../../../src/index.ts'
import { FrameKind } from '../../../../src/rpc/wire/frame.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'

const Prices = defineService(
  'prices',
  { version: '1.0.0' },
  { get: method<[], unknown>({ idempotent: true }), outer: method<[], unknown>(), watch: stream<[], number>() },
)

let net: TestNetwork
let received: ReplyMetadata[]
const onReplyMetadata = (entries: ReplyMetadata): void => void received.push(entries)
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  received = []
})
afterEach(() => net.close())

describe.each(['the same node', 'another node'])('with the handler on %s', (where) => {
  async function start(handlers: object) {
    const caller = await net.node()
    const provider = where === 'the same node' ? caller : await net.node()
    const outer = () => provider.stub(Prices).get()
    await provider.provide(Prices, { get() {}, outer, async *watch() {}, ...handlers })
    await net.settled()
    const call = (name: 'get' | 'outer') => net.run(caller.callCb(Prices, name, [], { onReplyMetadata }))
    return { caller, call }
  }

  it('the entries arrive in order before the result, and are not passed on from a nested call', async () => {
    const { call } = await start({
      get() {
        addReplyMetadata([['a', 'ü']])
        addReplyMetadata([['a', '2']])
        return 7
      },
    })
    expect([await call('get'), await call('outer')]).toEqual([7, 7])
    expect(received.map((entries) => entries.join(' '))).toEqual(['a,ü a,2'])
  })

  it('the entries arrive with the error of the handler', async () => {
    const { call } = await start({
      get() {
        addReplyMetadata([['a', '1']])
        throw new Error('no price')
      },
    })
    await expect(call('get')).rejects.toThrow('no price')
    expect(received).toEqual([[['a', '1']]])
  })

  it('the entries of an attempt that the handler refuses are discarded', async () => {
    const { call } = await start({
      get() {
        addReplyMetadata([['a', '1']])
        throw new RpcError('UNAVAILABLE', 'not now', { executed: 'no' })
      },
    })
    await expect(call('get')).rejects.toThrow('not now')
    expect(received).toEqual([])
  })

  it('a stream passes its entries on before a slow first item, and cannot add entries after that item', async () => {
    const { caller } = await start({
      async *watch() {
        addReplyMetadata([['a', '1']])
        await net.sleep(500)
        yield 1
        addReplyMetadata([['b', '2']])
      },
    })
    const items = caller.streamCb(Prices, 'watch', [], { onReplyMetadata })
    const first = items.next()
    await net.advance(100)
    expect(received).toEqual([[['a', '1']]])
    expect((await net.run(first)).value).toBe(1)
    await expect(net.run(items.next())).rejects.toThrow('prices.watch has already sent an item')
  })

  it.each<[string, unknown, string]>([
    ['too many entries', Array(65).fill(['a', '']), 'at most 64 metadata entries'],
    ['too many bytes', [['a', 'é'.repeat(8_190)]], 'total size of 16384 bytes'],
    ['a number', [['a', 1]], 'pairs of well-formed strings'],
    ['a lone surrogate', [['a', '\ud800']], 'pairs of well-formed strings'],
  ])('metadata with %s fails in the handler', async (_what, entries, message) => {
    const { call } = await start({ get: () => addReplyMetadata(entries as never) })
    await expect(call('get')).rejects.toThrow(message)
  })

  it('metadata of the maximum size arrives', async () => {
    const entries: ReplyMetadata = Array(64).fill(['a', 'x'.repeat(251)])
    await (await start({ get: () => addReplyMetadata(entries) })).call('get')
    expect(received).toEqual([entries])
  })
})

it('a call that fails over receives only the metadata of the instance that answers', async () => {
  const [caller, ...providers] = [await net.node(), await net.node(), await net.node()]
  let attempts = 0
  for (const provider of providers) {
    async function get(): Promise<number> {
      if (++attempts > 1) return attempts
      addReplyMetadata([['session', 'lost']])
      await net.sleep(10)
      await provider.close()
      return 0
    }
    await provider.provide(Prices, { get, outer() {}, async *watch() {} })
  }
  await net.settled()
  expect(await net.run(caller.callCb(Prices, 'get', [], { onReplyMetadata }))).toBe(2)
  expect(received).toEqual([])
})

it.each(['the same node', 'another node'])(
  'a stream withdraws the metadata of a failed attempt on %s',
  async (where) => {
    const caller = await net.node()
    let attempts = 0
    async function* watch(): AsyncGenerator<number> {
      if (++attempts === 1) addReplyMetadata([['session', 'lost']])
      await net.sleep(attempts === 1 ? 10 : 1_000)
      if (attempts === 1) throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
      yield 1
    }
    for (const provider of [where === 'the same node' ? caller : await net.node(), await net.node()])
      await provider.provide(Prices, { get() {}, outer() {}, watch })
    await net.settled()
    const first = caller.streamCb(Prices, 'watch', [], { onReplyMetadata }).next()
    await net.advance(500)
    expect(received).toEqual([[['session', 'lost']], []])
    expect((await net.run(first)).value).toBe(1)
  },
)

it.each([
  ['is truncated', Uint8Array.of(1, 5, 0)],
  ['has too many entries', Uint8Array.of(65, ...new Uint8Array(260))],
])('a metadata frame that %s is counted and closes the connection', (_what, body) => {
  const pair = new SessionPair()
  pair.handshake()
  pair.answer(rawFrame(FrameKind.replyMetadata, 1, body))
  expect([pair.counters.get('bad-reply'), pair.caller.isReady]).toEqual([1, false])
})
