/** Bundled strings and records are sent only to peers that accept them. */
import { afterEach, expect, it, vi } from 'vitest'
import { isBundled } from '../../../../src/rpc/codec/bundle.ts'
import { type CodecChoice, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { PREAMBLE_BYTES } from '../../../../src/rpc/wire/frame.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { SessionPair } from '../../../support/rpc/session-pair.ts'

const TEXT = 'Съешь же ещё этих мягких французских булок. '.repeat(5)

const json: CodecChoice = {
  name: 'json',
  encode: (value) => Buffer.from(JSON.stringify(value)),
  decode: (bytes) => JSON.parse(Buffer.from(bytes).toString()),
}

afterEach(() => {
  vi.restoreAllMocks()
})

it.each<[string, CodecChoice, CodecChoice, string[]]>([
  ['the default codec', 'plain', 'plain', ['args', 'result', 'args', 'result', 'args', 'item']],
  ["a caller with the codec 'msgpack'", 'msgpack', 'plain', ['result', 'result', 'item']],
  ["a callee with the codec 'msgpack'", 'plain', 'msgpack', ['args', 'args', 'args']],
  ['a custom codec', json, json, []],
])('text arrives with %s, and is bundled by the default codec', async (_what, calling, serving, expected) => {
  const encodeAs = vi.spyOn(PlainCodec.prototype, 'encodeAs')
  const net = createTestNetwork()
  try {
    const caller = await net.node({ rpc: { codec: calling } })
    const callee = await net.node({ rpc: { codec: serving } })
    await callee.provide('texts', {
      echo: (text: string) => text,
      async *feed(text: string) {
        yield text
      },
    })
    await net.settled()
    const arrived = [await caller.callCb('texts', 'echo', [TEXT]), await caller.callCb('texts', 'echo', [TEXT])]
    for await (const item of caller.streamCb('texts', 'feed', [TEXT])) arrived.push(item)
    expect(arrived).toEqual([TEXT, TEXT, TEXT])
    const withText = encodeAs.mock.calls.filter(([form, value]) => form === 'records' && String(value) === TEXT)
    expect(withText.map(([, , root]) => root)).toEqual(expected)
  } finally {
    await net.close()
  }
})

function resultIsBundled(pair: SessionPair): boolean {
  pair.start()
  pair.deliver()
  pair.arrived[0]?.settle({ ok: true, value: TEXT })
  return isBundled(pair.calleeLink.take(), PREAMBLE_BYTES)
}

it('a result is bundled for a caller with the default size limit', () => {
  const pair = new SessionPair({ callee: { codec: new PlainCodec() } })
  pair.handshake()
  expect(resultIsBundled(pair)).toBe(true)
})

it('a result is not bundled for a caller with a lowered size limit', () => {
  const pair = new SessionPair({ callee: { codec: new PlainCodec() }, callerLimits: { frameBytesMax: 65_536 } })
  pair.handshake()
  expect([resultIsBundled(pair), pair.arrived.length]).toEqual([false, 1])
})

it.each<[CodecChoice, CodecChoice]>([
  ['plain', 'plain'],
  ['plain', 'msgpack'],
  ['msgpack', 'plain'],
])('objects of a recurring shape arrive between the codecs %s and %s', async (calling, serving) => {
  const rows = Array.from({ length: 40 }, (_, id) => ({ id, name: `row ${id}`, note: undefined, owner: { id } }))
  const net = createTestNetwork()
  try {
    const caller = await net.node({ rpc: { codec: calling } })
    const callee = await net.node({ rpc: { codec: serving } })
    await callee.provide('rows', { echo: (value: unknown) => value })
    await net.settled()
    for (let i = 0; i < 2; i++) expect(await caller.callCb('rows', 'echo', [rows])).toStrictEqual(rows)
  } finally {
    await net.close()
  }
})
