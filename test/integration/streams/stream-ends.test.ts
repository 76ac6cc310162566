/** Tests what a stream's reader gets when the call ends first, and how far a stream of large items runs ahead. */
import { Readable } from 'node:stream'
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, method, stream } from '../../../src/index.ts'
import { CALL_WAYS, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const Store = defineService(
  'store',
  { version: '1.0.0' },
  {
    /** Reads the first item, and answers when the test allows it or the call is cancelled. */
    begin: method<[items: AsyncIterable<number>], string>(),
    /** Reads nothing. */
    refuse: method<[items: AsyncIterable<number>], string>(),
    long: stream<[], Uint8Array>(),
    value: method<[], number>(),
  },
)

const LONG_BYTES = 1_000_000

const nodes = new TestNodes()
afterEach(() => nodes.close())

describe.each(CALL_WAYS)('a stream, %s', (_way, nodeOptions, callOptions) => {
  async function setup() {
    const node = await nodes.start('a', nodeOptions)
    const produced = { long: 0, numbers: 0, isOver: false }
    const handler: { mayAnswer: boolean; hasAnswered?: boolean; iterator?: AsyncIterator<number> } = {
      mayAnswer: false,
    }
    await node.provide(Store, {
      async begin(items) {
        const iterator = items[Symbol.asyncIterator]()
        await iterator.next()
        handler.iterator = iterator
        const signal = currentCall()?.signal
        await until('it may answer', () => handler.mayAnswer || signal?.aborted)
        handler.hasAnswered = true
        return 'begun'
      },
      refuse: () => 'no, thanks',
      async *long() {
        for (;;) {
          produced.long++
          yield new Uint8Array(LONG_BYTES)
        }
      },
      value: () => 1,
    })
    async function* numbersTo(to: number): AsyncGenerator<number> {
      for (let i = 1; i <= to; i++) {
        produced.numbers++
        yield i
      }
      produced.isOver = true
    }
    const store = node.stub(Store).$with(callOptions)
    /** Makes several round trips, after which everything sent earlier has arrived. */
    const roundTrips = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) await store.value()
    }
    const reading = () => until('the handler reads', () => handler.iterator)
    return { store, handler, reading, made: produced, numbersTo, passes: roundTrips }
  }

  it('fails at once for the handler when an upload is cancelled, even if items are buffered', async () => {
    const { store, handler, reading, made: produced, numbersTo } = await setup()
    const controller = new AbortController()
    const call = store.$with({ signal: controller.signal }).begin(numbersTo(Number.POSITIVE_INFINITY))
    const iterator = await reading()
    await until('the window is full', () => produced.numbers >= 256)
    controller.abort()
    expect(await rejection(call)).toMatchObject({ code: 'CANCELLED' })
    await until('the handler has heard of it', () => handler.hasAnswered)
    expect(await rejection(iterator.next())).toMatchObject({ code: 'CANCELLED' })
  })

  it('fails for the handler if the call is answered before the upload is fully read', async () => {
    const { store, handler, reading, numbersTo } = await setup()
    const call = store.begin(numbersTo(Number.POSITIVE_INFINITY))
    const iterator = await reading()
    handler.mayAnswer = true
    expect(await call).toBe('begun')
    expect(await rejection(iterator.next())).toMatchObject({ code: 'CANCELLED', executed: 'yes' })
    expect(await iterator.next()).toEqual({ done: true, value: undefined })
  })

  it('is destroyed with its call if the handler never reads it, but not if the call was not executed', async () => {
    const { store, made: produced, numbersTo } = await setup()
    const [unread, refused] = [new Readable({ read() {} }), new Readable({ read() {} })]
    expect(await store.refuse(unread)).toBe('no, thanks')
    expect([await store.refuse(numbersTo(5)), produced.numbers]).toEqual(['no, thanks', 0]) // not even begun
    const nowhere = store.$with({ nodes: ['b'], retries: { unavailable: 1 }, timeout: 1_000 })
    expect(await rejection(nowhere.refuse(refused))).toMatchObject({ executed: 'no' })
    expect([unread.destroyed, refused.destroyed]).toEqual([true, false])
    refused.destroy()
  })

  it('can be read to its end if the whole upload arrived before the call was answered', async () => {
    const { store, handler, reading, made: produced, numbersTo, passes: roundTrips } = await setup()
    const call = store.begin(numbersTo(5))
    const iterator = await reading()
    await until('the last was drawn', () => produced.isOver)
    await roundTrips()
    handler.mayAnswer = true
    await call
    const rest: unknown[] = []
    for (let step = await iterator.next(); step.done !== true; step = await iterator.next()) rest.push(step.value)
    expect(rest).toEqual([2, 3, 4, 5])
  })

  it('of large items runs one item ahead of its reader', async () => {
    const { store, made: produced, passes: roundTrips } = await setup()
    const items = store.long()
    expect((await items.next()).value).toHaveLength(LONG_BYTES)
    await until('the next is made', () => produced.long === 2)
    await roundTrips()
    expect(produced.long).toBe(2)
    await items.return()
  })
})
