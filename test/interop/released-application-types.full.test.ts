/** A node with application types beside a node of each supported release that has registered none, on loopback. */
import { describe, expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { invoice, invoiceAsJson, types } from '../support/rpc/application-types.ts'

function contractOf({ defineService, method, stream }: typeof current) {
  const methods = { get: method<[], unknown>(), fail: method<[], unknown>(), list: stream<[], unknown>() }
  return defineService('billing', { version: '1.0.0' }, methods)
}

describe.each(WIRE_RELEASES)('release %s', (release) => {
  it.skipIf(!isInHistory(release))('receives the toJSON values of application types', async () => {
    const released = (await importRelease(release)) as typeof current
    const options = { cluster: 'mixed-types', bind: '127.0.0.1:0' }
    const typed = await current.createNode({ ...options, name: 'typed', rpc: { codec: { types } } })
    onTestFinished(() => typed.close())
    const old = await released.createNode({ ...options, name: 'old', seeds: [typed.address] })
    onTestFinished(() => old.close())
    // This many rows need records, bundled strings and fragments.
    const rowsOf = (row: object) => Array.from({ length: 2_000 }, (_, i) => ({ ...row, note: `invoice number ${i}` }))
    await typed.provide(contractOf(current), {
      get: () => rowsOf(invoice),
      fail: () => Promise.reject(Object.assign(new Error('unpaid'), { code: 'UNPAID', data: invoice })),
      async *list() {
        yield invoice
      },
    })
    const received: unknown[] = []
    const save = (data: unknown) => void received.push(data)
    await old.subscribe('billed', save)
    await old.provide('archive', { save })
    await Promise.all([old.waitForServices(['billing']), typed.waitForServices(['archive'])])

    const billing = old.stub(contractOf(released))
    expect(await billing.get()).toEqual(rowsOf(invoiceAsJson))
    await billing.fail().catch((error) => save(error.remote.data))
    for await (const item of billing.list()) save(item)
    await typed.stub<{ save: typeof save }>('archive').save(invoice)
    await typed.publish('billed', invoice)
    await expect.poll(() => received).toStrictEqual(Array(4).fill(invoiceAsJson))
  })
})
