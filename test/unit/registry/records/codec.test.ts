import { decode, Encoder } from '@msgpack/msgpack'
import { describe, expect, test } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { decodeMessage, encodedEntryBytes, encodeMessage } from '../../../../src/registry/records/codec.ts'
import type { RegistryMessage } from '../../../../src/registry/records/messages.ts'
import { type RegistryRecord, recordWeight } from '../../../../src/registry/records/record.ts'
import { toHex } from '../../../support/membership/wire.ts'
import { BOOT_1, BOOT_2 } from '../../../support/registry/registry-cluster.ts'

const META = { zone: 'eu', weights: [1, 2.5, -3], nested: { ok: true, none: null } }
const META_WEIGHT = 1 + 4 + 3 + 7 + 1 + 27 + 6 + 1 + 2 + 1 + 4 + 1

function record(service: string, rev: number, fields: Partial<RegistryRecord> = {}): RegistryRecord {
  const bare = {
    node: 'api-1',
    bootId: BOOT_1,
    service,
    version: '1.2.0',
    status: 'running' as const,
    statusAt: 1_700_000_000_123,
    reason: undefined,
    methods: ['get', 'save'],
    meta: META,
    rev,
    ...fields,
  }
  return { ...bare, weight: recordWeight(bare, fields.meta === undefined ? META_WEIGHT : 1) }
}

const REF = { hash: '0123456789abcdef0123456789abcdef', bytes: 70_000 }
const owner = { node: 'api-1', bootId: BOOT_1 }
const samples: RegistryMessage[] = [
  { kind: 'change', ...owner, base: 3, rev: 6, records: [record('users', 6)], removed: [{ service: 'old', rev: 5 }] },
  { kind: 'announce', ...owner, rev: 7 },
  { kind: 'announce', ...owner, rev: 7, holder: 'web-2' },
  { kind: 'change', ...owner, base: 6, rev: 7, records: [], removed: [{ service: 'old', rev: 7 }], holder: owner.node },
  { kind: 'want', ...owner, rev: 7, services: ['users'] },
  {
    kind: 'digest',
    digest: [
      { ...owner, rev: 7 },
      { node: 'api-2', bootId: BOOT_2, rev: 70_000 },
    ],
  },
  {
    kind: 'state',
    digest: [{ ...owner, rev: 7 }],
    sets: [
      { ...owner, rev: 9, records: [record('users', 6), record('b', 9, { reason: 'why', meta: {}, methods: [] })] },
    ],
  },
  { kind: 'records', sets: [{ ...owner, rev: 9, records: [] }] },
  { kind: 'change', ...owner, base: 5, rev: 6, records: [record('big', 6, { meta: {}, metaRef: REF })], removed: [] },
  { kind: 'recheck', node: 'api-1', hash: { a: 0xffff_ffff, b: 7 } },
  { kind: 'missed', ...owner, rev: 0 },
  { kind: 'fetch', node: 'api-1', hashes: [REF.hash] },
  { kind: 'bodies', bodies: [Uint8Array.of(0x80), Uint8Array.of(0x81, 0xa1, 0x61, 0x01)] },
]

function raw(kind: number, body: unknown): Uint8Array {
  return concatBytes([Uint8Array.of(0x53, 0x48, 1, kind), new Encoder().encode(body)])
}

describe('the registry codec', () => {
  test.each(samples.map((sample) => [sample.kind, sample] as const))('round-trips a %s message', (_, sample) => {
    expect(decodeMessage(encodeMessage(sample))).toEqual(sample)
  })

  test('produces the exact bytes of the wire format', () => {
    expect(toHex(encodeMessage({ kind: 'announce', node: 'a', bootId: BOOT_1, rev: 300 }))).toBe(
      `5348010293a161b4${toHex(new TextEncoder().encode(BOOT_1))}cd012c`,
    )
    const bare = record('s', 2, { node: 'a', version: '', statusAt: 5, methods: ['m'], meta: {} })
    const change: RegistryMessage = {
      kind: 'change',
      node: 'a',
      bootId: BOOT_1,
      base: 0,
      rev: 3,
      records: [bare],
      removed: [{ service: 'x', rev: 3 }],
    }
    expect(toHex(encodeMessage(change).subarray(28))).toBe('00' + '03' + '9198a173a00105c091a16d8002' + '9192a17803')
  })

  test('appends method options in a field that nodes of earlier versions ignore', () => {
    const announced = new Map([
      ['save', { idempotent: true, timeout: 5_000, itemTimeout: undefined, window: undefined }],
      ['get', { idempotent: false, timeout: undefined, itemTimeout: 70, window: 3 }],
    ])
    const plain = record('plain', 5)
    const withOptions = record('users', 6, { announced, meta: META })
    const weighed = { ...withOptions, weight: recordWeight(withOptions, META_WEIGHT) }
    const bodyOf = (message: RegistryMessage) => decode(encodeMessage(message).subarray(4)) as unknown[]
    const change = { kind: 'change', ...owner, base: 3, rev: 6, removed: [] } as const
    const set = { ...owner, rev: 6 }
    for (const [before, now] of [
      [
        { ...change, records: [plain, record('users', 6)] },
        { ...change, records: [plain, weighed] },
      ],
    ] as const) {
      expect(decodeMessage(encodeMessage(now))).toEqual(now)
      expect(bodyOf(now).slice(0, -1)).toEqual(bodyOf(before))
    }
    const sets: RegistryMessage = { kind: 'records', sets: [{ ...set, records: [weighed, plain] }] }
    expect(decodeMessage(encodeMessage(sets))).toEqual(sets)
    const grown = encodeMessage({ ...change, records: [plain, weighed] }).length
    const bare = encodeMessage({ ...change, records: [plain] }).length
    expect(grown - bare).toBeLessThanOrEqual(encodedEntryBytes(weighed))
  })

  test.each([
    [
      'for a service that has no record',
      [
        ['none', [0, true, 0, 0]],
        ['s', [0, true, 0, 0]],
      ],
    ],
    ['for an unknown method', [['s', [1, true, 0, 0]]]],
    ['with a flag that is not a boolean', [['s', [0, 1, 0, 0]]]],
    ['with a negative timeout', [['s', [0, true, -1, 0]]]],
    ['with a fractional window', [['s', [0, true, 0, 0, 0.5]]]],
    ['with a window beyond the limit', [['s', [0, true, 0, 0, 65_537]]]],
    ['with a timeout beyond the limit', [['s', [0, true, 2 ** 31, 0]]]],
    ['that are not a list', { s: 1 }],
  ])('rejects method options %s', (_, lists) => {
    const one = ['s', '1', 1, 5, null, ['m'], {}, 2]
    expect(decodeMessage(raw(1, ['a', BOOT_1, 0, 3, [one], [], lists]))).toBeUndefined()
    expect(decodeMessage(raw(1, ['a', BOOT_1, 0, 3, [one], [], [['s', [0, true, 9, 0, 3, 'later']]]]))).toBeDefined()
  })

  test('rejects every truncated message and every message with trailing bytes', () => {
    for (const sample of samples) {
      const bytes = encodeMessage(sample)
      for (let length = 0; length < bytes.length; length++) {
        expect(decodeMessage(bytes.subarray(0, length))).toBeUndefined()
      }
      expect(decodeMessage(concatBytes([bytes, Uint8Array.of(0)]))).toBeUndefined()
    }
  })

  test('ignores fields that a later version has appended', () => {
    expect(decodeMessage(raw(2, ['a', BOOT_1, 3, null, 'later']))).toEqual({
      kind: 'announce',
      node: 'a',
      bootId: BOOT_1,
      rev: 3,
    })
  })

  const fields = ['s', '1', 1, 5, null, ['m'], {}, 2]
  const changed = (index: number, value: unknown): unknown[] => fields.map((field, i) => (i === index ? value : field))
  test.each([
    ['an unknown kind', raw(9, ['a', BOOT_1, 3])],
    ['a map for a list', raw(2, { a: 1 })],
    ['an empty node name', raw(2, ['', BOOT_1, 3])],
    ['an invalid boot ID', raw(2, ['a', 'boot', 3])],
    ['a negative rev', raw(2, ['a', BOOT_1, -1])],
    ['a fractional rev', raw(2, ['a', BOOT_1, 1.5])],
    ['a rev beyond exact integers', raw(2, ['a', BOOT_1, 2 ** 60])],
    ['a change that does not advance', raw(1, ['a', BOOT_1, 3, 3, [], []])],
    ['a record at the base', raw(1, ['a', BOOT_1, 2, 3, [fields], []])],
    ['a record past the end', raw(1, ['a', BOOT_1, 0, 1, [fields], []])],
    ['a service twice', raw(1, ['a', BOOT_1, 0, 3, [fields, changed(7, 3)], []])],
    ['a service both updated and removed', raw(1, ['a', BOOT_1, 0, 3, [fields], [['s', 3]]])],
    ['an unknown status', raw(1, ['a', BOOT_1, 0, 3, [changed(2, 8)], []])],
    ['a nameless service', raw(1, ['a', BOOT_1, 0, 3, [changed(0, '')], []])],
    ['a service name of 256 bytes', raw(1, ['a', BOOT_1, 0, 3, [changed(0, 'é'.repeat(128))], []])],
    ['a reason too long', raw(1, ['a', BOOT_1, 0, 3, [changed(4, 'x'.repeat(1_025))], []])],
    ['too many methods', raw(1, ['a', BOOT_1, 0, 3, [changed(5, new Array(1_025).fill('m'))], []])],
    ['an invalid method name', raw(1, ['a', BOOT_1, 0, 3, [changed(5, [1])], []])],
    ['a list for meta', raw(1, ['a', BOOT_1, 0, 3, [changed(6, [])], []])],
    ['a timestamp', raw(1, ['a', BOOT_1, 0, 3, [changed(6, { at: new Date() })], []])],
    ['bytes', raw(1, ['a', BOOT_1, 0, 3, [changed(6, { at: new Uint8Array(3) })], []])],
    [
      'meta too deep',
      raw(1, ['a', BOOT_1, 0, 3, [changed(6, JSON.parse(`{"a":${'['.repeat(8)}${']'.repeat(8)}}`))], []]),
    ],
    ['an invalid metadata hash', raw(1, ['a', BOOT_1, 0, 3, [[...fields, ['0123', 700]]], []])],
    ['a reference to a meta above a megabyte', raw(1, ['a', BOOT_1, 0, 3, [[...fields, [REF.hash, 2 ** 20 + 1]]], []])],
    ['a hash check without a hash', raw(6, ['a', 1])],
    ['a fetch of more than 64 hashes', raw(8, ['a', new Array(65).fill(REF.hash)])],
    ['a meta longer than its message', concatBytes([Uint8Array.of(0x53, 0x48, 1, 9, 1, 0, 0, 0, 2, 0x80)])],
    ['an empty meta', concatBytes([Uint8Array.of(0x53, 0x48, 1, 9, 1, 0, 0, 0, 0)])],
    ['a record above the size limit', raw(1, ['a', BOOT_1, 0, 3, [changed(6, { a: 'x'.repeat(66_000) })], []])],
  ])('rejects %s', (_, bytes) => {
    expect(decodeMessage(raw(1, ['a', BOOT_1, 0, 3, [fields], []]))?.kind).toBe('change')
    expect(decodeMessage(bytes)).toBeUndefined()
  })
})

test('the decoder never throws for random, truncated, bit-flipped or deeply nested input', () => {
  const seed = 0x5eed
  const random = seededRandom(seed)
  const bases = samples.map(encodeMessage)
  const heads = [0x91, 0x93, 0x98, 0xdc, 0xdd, 0xde, 0xdf, 0xdb, 0xd9, 0xc4, 0xc7, 0xd6, 0xcf, 0xcb, 0x81, 0xa3, 0xc0]
  let decoded = 0
  for (let i = 0; i < 40_000; i++) {
    const bytes = mutate(bases[i % bases.length]!, i % 4)
    try {
      if (decodeMessage(bytes) !== undefined) decoded++
    } catch (error) {
      throw new Error(`seed ${seed}, input ${i}: ${toHex(bytes)}`, { cause: error })
    }
  }
  expect(decoded).toBeGreaterThan(100) // Some flips change only a value, so the fuzzer gets past the framing.
  expect(decoded).toBeLessThan(20_000)

  function mutate(base: Uint8Array, how: number): Uint8Array {
    const bytes = base.slice()
    if (how === 0) return bytes.subarray(0, randomInt(random, bytes.length))
    if (how === 1) {
      for (let flips = 1 + randomInt(random, 3); flips > 0; flips--) {
        const at = randomInt(random, bytes.length)
        bytes[at] = bytes[at]! ^ (1 << randomInt(random, 8))
      }
      return bytes
    }
    const noise = new Uint8Array(4 + randomInt(random, 60))
    for (let at = 4; at < noise.length; at++) {
      noise[at] = how === 2 ? randomInt(random, 256) : heads[randomInt(random, heads.length)]!
    }
    noise.set([0x53, 0x48, 1, 1 + randomInt(random, 9)])
    return noise
  }
})
