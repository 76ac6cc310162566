/** Handlers that return ORM entities: what local and remote callers receive, and which faults are reported. */
import { Readable } from 'node:stream'
import { afterEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { CALL_WAYS, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

class Row {
  readonly id: number = 1
  save(): void {}
}
class Entity extends Row {
  toJSON(): object {
    return { id: this.id }
  }
}

const Rows = defineService(
  'rows',
  { version: '1.0.0' },
  {
    get: method({ input: z.number(), output: z.object({ id: z.number() }) }),
    all: stream({ output: z.object({ id: z.number() }) }),
  },
)

const nodes = new TestNodes()
afterEach(() => nodes.close())

async function start(options: object = {}): Promise<{ readonly node: ShoalNode; readonly faults: string[] }> {
  const node = await nodes.start('a', options)
  const faults: string[] = []
  node.on('fault', ({ message }) => faults.push(message))
  return { node, faults }
}

describe.each(CALL_WAYS)('an instance of a class, %s', (_way, nodeOptions, callOptions) => {
  it('reaches the caller if it has toJSON or if a schema converts it to a plain object', async () => {
    const { node, faults } = await start(nodeOptions)
    await node.provide('entities', { get: () => new Entity(), same: (entity: Entity) => entity })
    await node.provide(Rows, {
      get: () => new Row(),
      async *all() {
        yield new Row()
      },
    })
    const plain = { id: 1 }
    expect(await node.callCb('entities', 'get', [], callOptions)).toMatchObject(plain)
    expect(await node.callCb('entities', 'same', [[new Entity()]], callOptions)).toMatchObject([plain])
    expect(await node.callCb(Rows, 'get', [1], callOptions)).toStrictEqual(plain)
    for await (const item of node.streamCb(Rows, 'all', [], callOptions)) expect(item).toStrictEqual(plain)
    expect(faults).toEqual([])
  })
})

it.each(CALL_WAYS)('a Buffer is a Buffer for handlers, callers and readers, %s', async (_way, options, callOptions) => {
  const { node } = await start(options)
  const text = (bytes: Buffer): string => bytes.toString('base64')
  await node.provide('files', {
    read: () => Buffer.from('file'),
    text,
    async *parts(given: AsyncIterable<Buffer>) {
      for await (const part of given) yield [Buffer.from(text(part))]
    },
  })
  const file = (await node.callCb('files', 'read', [], callOptions)) as Buffer
  expect([text(file), await node.callCb('files', 'text', [file], callOptions)]).toEqual(['ZmlsZQ==', 'ZmlsZQ=='])
  const parts = node.streamCb('files', 'parts', [Readable.from([Buffer.from('part')])], callOptions)
  for await (const [part] of parts as AsyncIterable<[Buffer]>) expect(part.toString()).toBe('cGFydA==')
})

it('a Buffer is a Buffer for subscribers on other nodes', async () => {
  const { node } = await start()
  const came: unknown[] = []
  await node.subscribe('file.*', (data) => void came.push(data))
  const other = await nodes.start('b')
  await other.publish('file.read', { file: Buffer.from('file') })
  await until('the event came', () => came[0])
  expect(came).toEqual([{ file: Buffer.from('file') }])
})

it.each([{}, { forceRemote: true }])('a value that is not serializable is refused, with %j', async (options) => {
  const { node } = await start()
  await node.provide('rows', {
    find: () => [{ row: new Row() }],
    async *all() {
      yield { row: new Row() }
    },
    take: () => 'taken',
    // Serialization runs getters, and a promise that a getter rejects must not exit the process.
    lazy: () => ({
      first: 1,
      posts: Object.create(null, { all: { get: () => Promise.reject(new Error('not loaded')), enumerable: true } }),
    }),
  })
  const refusal = async (name: string, args: unknown[] = []) =>
    String(await rejection(node.callCb('rows', name, args, options)))
  expect(await refusal('find')).toContain('result[0].row is an instance of Row')
  expect(await refusal('take', [1, new Row()])).toContain('args[1] is an instance of Row')
  expect(await refusal('lazy')).toContain('result.posts.all is an instance of Promise')
  const items = node.streamCb('rows', 'all', [], options)
  expect(String(await rejection(items.next()))).toContain('item.row is an instance of Row')
})
