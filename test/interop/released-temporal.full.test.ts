/** Temporal values between this version and release 2.0.0, which knows them only as text, on loopback. */
import { describe, expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, type Shoal } from '../support/package/released-versions.ts'

const RELEASE = '2.0.0'
const PATIENT = { timeout: 60_000 }
const TEXTS = {
  Instant: '2027-03-28T00:59:59.123456789Z',
  ZonedDateTime: '2027-10-31T02:30:00+01:00[Europe/Berlin]',
  PlainDateTime: '2027-02-28T23:59:00.5',
  PlainDate: '2027-02-28[u-ca=hebrew]',
  PlainTime: '06:05:00',
  PlainYearMonth: '2027-02',
  PlainMonthDay: '02-29',
  Duration: '-P1Y2M3DT4H5M6.007S',
}
const VALUES = Object.fromEntries(
  Object.entries(TEXTS).map(([name, text]) => [name, Reflect.get(globalThis, 'Temporal')[name].from(text)]),
)

/** Returns what the receiver gets as a result, the data of an error, a stream item, an argument and an event. */
async function transfer(from: Shoal, to: Shoal, codec: 'plain' | 'msgpack', value: unknown): Promise<unknown[]> {
  const options = { cluster: 'temporal', bind: '127.0.0.1:0', rpc: { codec } }
  const sender = await from.createNode(options)
  onTestFinished(() => sender.close())
  const receiver = await to.createNode({ ...options, seeds: [sender.address] })
  onTestFinished(() => receiver.close())
  const received: unknown[] = []
  const save = (data: unknown): void => void received.push(data)
  await sender.provide('source', {
    get: () => value,
    fail: () => Promise.reject(Object.assign(new Error('late'), { code: 'LATE', data: value })),
    async *list() {
      yield value
    },
  })
  await receiver.subscribe('due', save)
  await receiver.provide('sink', { save })
  await Promise.all([receiver.waitForServices(['source'], PATIENT), sender.waitForServices(['sink'], PATIENT)])

  save(await receiver.callCb('source', 'get', [], PATIENT))
  await receiver.callCb('source', 'fail', [], PATIENT).catch((error) => save(error.remote.data))
  for await (const item of receiver.streamCb('source', 'list', [], PATIENT)) save(item)
  await sender.callCb('sink', 'save', [value], PATIENT)
  await sender.publish('due', value)
  await expect.poll(() => received, PATIENT).toHaveLength(5)
  return received
}

describe.skipIf(!isInHistory(RELEASE)).each(['plain', 'msgpack'] as const)('with the codec %s', (codec) => {
  it.each([
    ['in a small value', (row: object) => ({ row, byDate: new Map(Object.values(row).map((key, at) => [key, at])) })],
    // This many rows need records, bundled strings and fragments.
    ['in many rows', (row: object) => Array.from({ length: 2_000 }, () => ({ ...row }))],
  ])(`a node of ${RELEASE} receives Temporal values %s as the same text from both versions`, async (_name, wrap) => {
    const released = await importRelease(RELEASE)
    for (const sender of [released, current])
      expect(await transfer(sender, released, codec, wrap(VALUES))).toStrictEqual(Array(5).fill(wrap(TEXTS)))
  })

  it(`this version receives the Temporal values of a node of ${RELEASE} as text`, async () => {
    expect(await transfer(await importRelease(RELEASE), current, codec, VALUES)).toStrictEqual(Array(5).fill(TEXTS))
  })
})
