/** Tests the `rpc.codec` option, including two nodes with different codecs. Uses real sockets in one process. */
import { afterEach, describe, expect, it } from 'vitest'
import type { CodecChoice, NodeOptions, PayloadCodec, ShoalNode } from '../../../src/index.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

const json: PayloadCodec = {
  name: 'json',
  encode: (value) => Buffer.from(JSON.stringify(value)),
  decode: (bytes) => JSON.parse(Buffer.from(bytes).toString()),
}

/** Some of these values take the fast path, and others need the reference codec. */
const VALUES = [1, 'text', [null, { list: [1.5, -7, 2 ** 40] }], new Date(5), new Map([[1, new Set(['x'])]]), 7n ** 90n]

async function pair(ofA: CodecChoice | undefined, ofB: CodecChoice | undefined): Promise<[ShoalNode, ShoalNode]> {
  const options = (codec: CodecChoice | undefined): NodeOptions => ({
    profile: 'local',
    rpc: codec === undefined ? {} : { codec },
  })
  const a = await nodes.start('a', options(ofA))
  const b = await nodes.start('b', options(ofB))
  for (const node of [a, b]) await node.provide(`on-${node.name}`, { echo: (...args: unknown[]) => args })
  await Promise.all([a.waitForServices(['on-b']), b.waitForServices(['on-a'])])
  return [a, b]
}

describe('nodes with the built-in codecs', () => {
  it.each([
    ['plain', undefined],
    ['msgpack', 'msgpack'],
    ['plain', 'msgpack'],
    [undefined, 'msgpack'],
  ] as const)('%s and %s exchange all kinds of values in both directions', async (ofA, ofB) => {
    const [a, b] = await pair(ofA, ofB)
    expect(await a.callCb('on-b', 'echo', VALUES)).toEqual(VALUES)
    expect(await b.callCb('on-a', 'echo', VALUES)).toEqual(VALUES)
  })
})

describe('a custom codec', () => {
  it('carries calls, errors and streams between nodes that both use it', async () => {
    const [a, b] = await pair(json, json)
    const fail = (): never => {
      throw Object.assign(new Error('no'), { code: 'E1' })
    }
    await b.provide('more', {
      fail,
      count: async function* () {
        yield* [1, { two: 2 }]
      },
    })
    await a.waitForServices(['more'])
    expect(await a.callCb('on-b', 'echo', [1, { a: [true] }])).toEqual([1, { a: [true] }])
    expect(await rejection(a.callCb('more', 'fail', []))).toMatchObject({ code: 'REMOTE', remote: { code: 'E1' } })
    const items: unknown[] = []
    for await (const item of a.streamCb('more', 'count', [])) items.push(item)
    expect(items).toEqual([1, { two: 2 }])
  })

  it('is refused by a node with another codec, and both sides report the two names', async () => {
    const [a, b] = await pair(json, 'msgpack')
    const faults: unknown[] = []
    b.on('fault', (fault) => faults.push(fault))
    const failed = await rejection(a.callCb('on-b', 'echo', [1]))
    expect(failed).toMatchObject({ code: 'UNREACHABLE', executed: 'no', node: 'b' })
    expect(String(failed)).toMatch(/codec: node b uses 'msgpack', the caller uses 'json'/)
    expect(Object.keys(b.inspect().rpc.server.drops)).toEqual(['wrong-codec'])
    await until('the callee has reported a fault', () => faults.length === 1)
    expect(faults[0]).toMatchObject({ code: 'CALLER_REFUSED' })
    expect(String(faults[0])).toMatch(/wrong-codec/)
  })

  it('fails only the call, not the connection, if encode throws or returns no bytes', async () => {
    let broken: 'gives' | 'throws' | undefined
    const moody: PayloadCodec = {
      name: 'moody',
      encode: (value, root) => {
        if (broken === 'gives') return 'text' as unknown as Uint8Array
        if (broken === 'throws') throw new Error('out of ink')
        return json.encode(value, root)
      },
      decode: json.decode,
    }
    const [a] = await pair(moody, moody)
    await a.callCb('on-b', 'echo', [1])
    broken = 'gives'
    const gave = await rejection(a.callCb('on-b', 'echo', [1]))
    expect(gave).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect(String(gave)).toMatch(/the codec 'moody' must return a Uint8Array, got 'text'/)
    broken = 'throws'
    expect(String(await rejection(a.callCb('on-b', 'echo', [1])))).toMatch(/out of ink/)
    broken = undefined
    expect(await a.callCb('on-b', 'echo', [2])).toEqual([2])
    expect(a.inspect().rpc.peers.peers.map(({ connections }) => connections.length)).toEqual([1])
  })

  it('is also used to clone the arguments of local calls', async () => {
    const node = await nodes.start('alone', { local: 'clone', rpc: { codec: json } })
    await node.provide('here', { echo: (value: unknown) => value })
    expect(await node.callCb('here', 'echo', [new Date(0)])).toBe('1970-01-01T00:00:00.000Z')
  })
})

it.each<[string, unknown, RegExp]>([
  ['an unknown name', 'cbor', /must be 'plain', 'msgpack' or an object .* got 'cbor'/],
  ['null', null, /must be 'plain', 'msgpack'/],
  [
    'an object without decode',
    { name: 'x', encode: json.encode },
    /must have the functions encode\(value\) and decode\(bytes\)/,
  ],
  ['an object without a name', { ...json, name: '' }, /a name of 1 to 512 bytes/],
  ['an object with the built-in name', { ...json, name: 'msgpack' }, /cannot be named 'msgpack'/],
])('rejects %s as a codec with INVALID_OPTION at startup', async (_what, codec, message) => {
  const failed = await rejection(nodes.start('bad', { rpc: { codec: codec as CodecChoice } }))
  expect(failed).toMatchObject({ code: 'INVALID_OPTION' })
  expect(String(failed)).toMatch(message)
})
