/** Tests uploads that a handler reads twice, and streams that two calls share. */
import { Readable } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Upload = AsyncIterableIterator<number>

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

async function collect(items: AsyncIterable<number>): Promise<number[]> {
  const all: number[] = []
  for await (const item of items) all.push(item)
  return all
}

async function* numbers(count = 3): AsyncGenerator<number> {
  for (let number = 1; number <= count; number++) yield await net.sleep(10).then(() => number)
}

describe.each(['local', 'remote'])('a %s call', (where) => {
  async function start() {
    const store = await net.node()
    const caller = where === 'local' ? store : await net.node()
    const call = (method: string, items: AsyncIterable<number>): Promise<unknown> =>
      caller.callCb('files', method, [items])
    await store.provide('files', {
      collect,
      ignore: () => 'ignored',
      twice: (items: Upload) => collect(items).then(() => collect(items)),
      async afterBreak(items: Upload) {
        for await (const _item of items) break
        return collect(items)
      },
      peek: async (items: Upload) => [(await items[Symbol.asyncIterator]().next()).value, await collect(items)],
      forward: (items: Upload) => call('collect', items),
      forwardAfterLoop: (items: Upload) => collect(items).then(() => call('collect', items)),
    })
    await net.settled()
    return call
  }

  it.each(['twice', 'afterBreak', 'forwardAfterLoop'])('fails the second read of an upload: %s', async (method) => {
    const call = await start()
    await expect(net.run(call(method, numbers()))).rejects.toThrow('collect its items in an array first')
  })

  it('lets a handler take the first item and then loop, forward its upload, or read an empty one twice', async () => {
    const call = await start()
    expect(await net.run(call('peek', numbers()))).toEqual([1, [2, 3]])
    expect(await net.run(call('peek', numbers(1)))).toEqual([1, []])
    expect(await net.run(call('forward', numbers()))).toEqual([1, 2, 3])
    expect(await net.run(call('twice', numbers(0)))).toEqual([])
  })

  it.each([
    ['a generator', () => numbers()],
    ['a stream of objects', () => Readable.from(numbers())],
  ])('gives all of %s to the call that reads first, and fails other calls that read it', async (_, create) => {
    const call = await start()
    const items = create()
    const first = call('collect', items)
    await net.advance(15)
    await expect(net.run(call('collect', items))).rejects.toThrow('create a new stream for each call')
    expect(await net.run(first)).toEqual([1, 2, 3])
    await expect(net.run(call('collect', items))).rejects.toThrow('create a new stream for each call')
  })

  it('does not cut off the reading call when another call ignores the stream', async () => {
    const call = await start()
    const items = numbers(5)
    const first = call('collect', items)
    await net.advance(15)
    expect(await net.run(Promise.all([first, call('ignore', items)]))).toEqual([[1, 2, 3, 4, 5], 'ignored'])
  })

  it('lets two calls read an iterable that starts again for each reader', async () => {
    const call = await start()
    const items = { [Symbol.asyncIterator]: () => numbers(1) }
    expect(await net.run(Promise.all([call('collect', items), call('collect', items)]))).toEqual([[1], [1]])
  })
})
