/** A call sends its arguments as they were when it was made, on every path and in every attempt. */
import { deserialize, serialize } from 'node:v8'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import {
  currentCall,
  defineService,
  method,
  type OutgoingMiddleware,
  RpcError,
  type ShoalNode,
  stream,
} from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../../src/testing/index.ts'

const Rows = defineService(
  'rows',
  { version: '1.0.0' },
  {
    insert: method<[batch: unknown], unknown>({ idempotent: true }),
    watch: stream<[query: { id: string }], string>({ key: ({ id }) => id }),
  },
)
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

let net: TestNetwork
let received: unknown[]
beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  received = []
})
afterEach(() => net.close())

async function provide(insert: (batch: unknown) => unknown = () => {}, options?: TestNodeOptions): Promise<ShoalNode> {
  const node = await net.node({ logger: SILENT, ...options })
  await net.run(
    node.provide(Rows, {
      insert(batch) {
        received.push(batch)
        return insert(batch)
      },
      async *watch({ id }) {
        yield `${id} on ${node.name}`
      },
    }),
  )
  await net.settled()
  return node
}

function refuseFirst(): void {
  if (received.length === 1) throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
}

/** Makes the call, clears its batch at once, and returns the batches that handlers have received. */
async function insertAndClear(call: (batch: unknown[]) => Promise<unknown>): Promise<unknown[]> {
  const batch = [1, 2]
  const answer = call(batch)
  batch.length = 0
  await net.run(answer)
  await net.advance(100)
  return received
}

describe('a batch that is cleared after the call', () => {
  const whole = [1, 2]

  it.each<[string, (first: ShoalNode) => Promise<Pick<ShoalNode, 'stub'>>, { oneWay?: true }]>([
    ['another node', () => net.node(), {}],
    ['a node with an instance', async (first) => first, {}],
    ['a client', () => net.client(), {}],
    ['another node, one-way', () => net.node(), { oneWay: true }],
    ['a node with an instance, one-way', async (first) => first, { oneWay: true }],
    ["a node with local: 'reference'", () => net.node({ local: 'reference' }), {}],
  ])('fails over whole from %s', async (_, callerOf, options) => {
    const [first] = [await provide(refuseFirst), await provide(refuseFirst)]
    const caller = await callerOf(first)
    await net.settled()
    expect(await insertAndClear((batch) => caller.stub(Rows, options).insert(batch))).toEqual([whole, whole])
  })

  it('is retried whole by a client with via', async () => {
    const client = await net.client({ via: await provide(refuseFirst) })
    expect(await insertAndClear((batch) => client.stub(Rows).insert(batch))).toEqual([whole, whole])
  })

  it('is hedged whole', async () => {
    for (const _ of [1, 2]) await provide(() => net.sleep(500))
    const rows = (await net.node()).stub(Rows, { hedge: 10 })
    await net.settled()
    expect(await insertAndClear((batch) => rows.insert(batch))).toEqual([whole, whole])
  })

  it('is whole after it has waited for an instance', async () => {
    const rows = (await net.node()).stub(Rows)
    const batch = [1, 2]
    const answer = rows.insert(batch)
    batch.length = 0
    await provide()
    await net.run(answer)
    expect(received).toEqual([whole])
  })

  it('is whole after middleware has waited without reading it', async () => {
    const addToken: OutgoingMiddleware = (_, next) => net.sleep(5).then(next)
    const node = await provide(undefined, { useOutgoing: [addToken] })
    expect(await insertAndClear((batch) => node.stub(Rows).insert(batch))).toEqual([whole])
  })

  it('is whole if one middleware has read it and the next has waited', async () => {
    const log: OutgoingMiddleware = (call, next) => call.args.length > 0 && next()
    const node = await provide(undefined, { useOutgoing: [log, (_, next) => net.sleep(5).then(next)] })
    expect(await insertAndClear((batch) => node.stub(Rows).insert(batch))).toEqual([whole])
  })
})

describe('outgoing middleware that reads plain arguments after the caller has changed them', () => {
  const wait: OutgoingMiddleware = (_, next) => net.sleep(5).then(next)
  const append: OutgoingMiddleware = ({ args: [batch] }, next) => {
    if (Array.isArray(batch)) batch.push(batch.length + 1)
    return next()
  }

  it.each([
    ['after a wait', [wait, append], [1, 2, 3]],
    ['both before and after a wait', [append, wait, append], [1, 2, 3, 4]],
    ['after each of two waits', [wait, append, wait, append], [1, 2, 3, 4]],
  ])('gets their state at the call, and can add to it, %s', async (_, useOutgoing, sent) => {
    const node = await provide(undefined, { useOutgoing })
    expect(await insertAndClear((batch) => node.stub(Rows).insert(batch))).toEqual([sent])
  })

  it('gets the state that an earlier middleware has passed on, if the change comes between two waits', async () => {
    const node = await provide(undefined, { useOutgoing: [wait, append, wait, append] })
    const batch = [1, 2]
    const answer = node.stub(Rows).insert(batch)
    await net.advance(7)
    batch.length = 0
    await net.run(answer)
    expect(received).toEqual([[1, 2, 3, 4]])
  })

  it('gets their state at the call of a stream', async () => {
    const node = await provide(undefined, { useOutgoing: [append] })
    const query = { id: 'first' }
    const feed = node.stub(Rows).watch(query)
    query.id = 'second'
    expect((await net.run(feed.next())).value).toBe(`first on ${node.name}`)
  })
})

it("outgoing middleware gets the caller's own objects after a wait, if they are unchanged", async () => {
  const seen = new Set<unknown>()
  const record: OutgoingMiddleware = async (call, next) => {
    await net.sleep(5)
    seen.add(call.args[0])
    return next()
  }
  const node = await provide(undefined, { useOutgoing: [record] })
  // The codec writes rows differently once it has learned their shape.
  const batch = Array.from({ length: 200 }, (_, id) => ({ id, at: new Date(id) }))
  for (const _ of [1, 2, 3]) await net.run(node.stub(Rows).insert(batch))
  expect([...seen].filter(Array.isArray).map((each) => each === batch)).toEqual([true])
})

it('a local handler cannot change what a broadcast sends to the other instances', async () => {
  const lengths: number[] = []
  const clear = (batch: unknown): void => void lengths.push((batch as unknown[]).splice(0).length)
  const [node] = [await provide(clear), await provide(clear), await provide(clear)]
  await net.run(node.stub(Rows, { all: true }).insert([1, 2]))
  expect(lengths).toEqual([2, 2, 2])
})

it('a stream takes its arguments and its affinity key when it is created', async () => {
  const [node] = [await provide(), await provide(), await provide()]
  const firstItems = (queryOf: (id: string) => { id: string }): Promise<unknown[]> => {
    const feeds = [...'abcdefgh'].map((id) => node.stub(Rows).watch(queryOf(id)))
    return net.run(Promise.all(feeds.map(async (feed) => (await feed.next()).value)))
  }
  const reused = { id: '' }
  expect(await firstItems((id) => Object.assign(reused, { id }))).toEqual(await firstItems((id) => ({ id })))
})

it('outgoing middleware can change an argument by its class, even after it has waited', async () => {
  class Card {
    number = '4242424242424242'
  }
  const redact: OutgoingMiddleware = async ({ args: [order] }, next) => {
    await net.sleep(5)
    if (Object(order).card instanceof Card) Object(order).card = '4242'
    return next()
  }
  const node = await provide(undefined, { useOutgoing: [redact] })
  await net.run(node.stub(Rows).insert({ card: new Card() }))
  expect(received).toEqual([{ card: '4242' }])
})

it.each([
  ['fails over', 10, undefined],
  ['is too large', 17 * 2 ** 20, 'TOO_LARGE'],
])('an argument that %s is serialized once, even if middleware logs it', async (_, length, code) => {
  const log: OutgoingMiddleware = (call, next) => call.args && next()
  const [node] = [await provide(refuseFirst, { useOutgoing: [log] }), await provide(refuseFirst)]
  let count = 0
  const toJSON = (): string => `${++count}`.repeat(length)
  const answer = node.stub(Rows, { localFirst: false }).insert({ toJSON })
  expect(await net.run(answer.catch((error) => error.code))).toBe(code)
  expect(count).toBe(1)
})

describe.each(['local', 'remote'])('in a %s call', (placement) => {
  async function insert(batch: unknown, handler?: (batch: unknown) => unknown): Promise<unknown> {
    const provider = await provide(handler)
    const caller = placement === 'local' ? provider : await net.node()
    await net.settled()
    return net.run(caller.stub(Rows, { headers: { role: 'guest' } }).insert(batch))
  }

  it.each([
    ['an operator', { [Symbol.for('or')]: [{ id: 1 }] }],
    ['an empty operator beside a field', { owner: 7, [Symbol.for('or')]: [] }],
    ['a nested operator in rows of one shape', [...new Array(300).fill({ id: 1 }), { id: 1, [Symbol.for('not')]: 1 }]],
    ['an operator in a map', new Map([['age', { [Symbol.for('gte')]: 18 }]])],
    ['an operator in the result of toJSON', { toJSON: () => ({ [Symbol.for('notIn')]: [1] }) }],
    ['an operator of Sequelize 7', { deletedAt: { [Symbol.for('isNot')]: null } }],
    ['only a private symbol', { [Symbol('or')]: [] }],
  ])('a filter with %s is refused', async (_, filter) => {
    const refusal = { code: 'INVALID_ARGUMENT', executed: 'no', message: expect.stringContaining('has a symbol key') }
    await expect(insert({ where: filter })).rejects.toMatchObject(refusal)
    expect(received).toEqual([])
  })

  it('a filter in the result fails the call', async () => {
    await expect(insert(1, () => ({ [Symbol.for('or')]: [] }))).rejects.toThrow('result has a symbol key')
  })

  it('the symbol keys that libraries attach are dropped', async () => {
    await insert({ message: 'paid', [Symbol.for('level')]: 'info', [Symbol('sensitiveHeaders')]: [] })
    expect(received).toStrictEqual([{ message: 'paid' }])
  })

  it('the toJSON of a result and of error data sees its call', async () => {
    const user = { toJSON: () => ({ role: currentCall()?.headers['role'] }) }
    const fail = (): never => {
      throw Object.assign(new Error('low'), { data: user })
    }
    const handler = async (fails: unknown) => (fails ? fail() : user)
    expect(await insert(false, handler)).toEqual({ role: 'guest' })
    await expect(insert(true, handler)).rejects.toMatchObject({ remote: { data: { role: 'guest' } } })
  })

  it('a view whose copied toJSON would restore a removed field is refused', async () => {
    const user = { name: 'Ada', password: 'secret', toJSON: () => ({ name: 'Ada', password: 'secret' }) }
    const view = { toJSON: () => ({ ...user, password: undefined }) }
    await expect(insert(1, () => view)).rejects.toThrow('list the fields to send')
  })
})

describe('with a custom codec', () => {
  const OR = Symbol.for('or')
  const filter = { where: new Map([['notes', [{ [OR]: [1] }]]]) }

  async function insert(batch: unknown, decode: (bytes: Uint8Array) => unknown = deserialize): Promise<unknown> {
    const node = await provide(undefined, { rpc: { codec: { name: 'v8', encode: serialize, decode } } })
    return net.run(node.stub(Rows).insert(batch))
  }

  it('a filter is refused if the codec drops its operator', async () => {
    const refusal = { code: 'INVALID_ARGUMENT', executed: 'no', message: expect.stringContaining('has a symbol key') }
    await expect(insert(filter)).rejects.toMatchObject(refusal)
    expect(received).toEqual([])
  })

  it('a filter is sent if the codec keeps its operator', async () => {
    await insert(filter, () => [filter])
    expect(received).toEqual([filter])
  })

  it('a circular value is sent, and so is a row that remembers its filter', async () => {
    const row = Object.assign(Object.create({ toJSON() {} }), { options: { [OR]: [1] } })
    row.self = [row]
    const batch: unknown[] = [row]
    batch.push(batch)
    await insert(batch)
    expect(received).toHaveLength(1)
  })
})
