/** A flood of one service, between this version and the last release whose services shared 10,000 slots. */
import { expect, it, onTestFinished, vi } from 'vitest'
import * as current from '../../src/index.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { importRelease, isInHistory } from '../support/package/released-versions.ts'

const RELEASE = '2.0.0'
const LIMIT = 10_000
const WAIT = { timeout: 120_000 }

// The callee divides the slots, so its version decides whether the payment has to wait.
it.skipIf(!isInHistory(RELEASE)).each([
  { caller: RELEASE, callee: 'this version', payment: 'charged' },
  { caller: 'this version', callee: RELEASE, payment: 'OVERLOADED' },
])('a caller of $caller floods a callee of $callee, and its payment ends with $payment', async (expected) => {
  const released = (await importRelease(RELEASE)) as typeof current
  const { cluster } = new TestNodes()
  const start = async (release: string, seeds: string[]) => {
    const node = await (release === RELEASE ? released : current).createNode({ cluster, bind: '127.0.0.1:0', seeds })
    onTestFinished(() => node.close())
    return node
  }
  const backend = await start(expected.callee, [])
  const web = await start(expected.caller, [backend.address])
  const database = Promise.withResolvers<string>()
  let started = 0
  const find = (): Promise<string> => {
    started++
    return database.promise
  }
  await backend.provide('search', { find })
  await backend.provide('payments', { charge: () => 'charged' })
  await web.waitForServices(['search', 'payments'])
  const pay = (timeout: number) => web.callCb('payments', 'charge', [], { timeout }).catch(({ code }) => code)

  const searches: Promise<unknown>[] = []
  while (searches.length < LIMIT + 100) {
    for (let count = 0; count < 1_010; count++) searches.push(web.callCb('search', 'find', [], WAIT))
    await vi.waitFor(() => expect(started).toBe(Math.min(searches.length, LIMIT)), WAIT)
  }
  expect(await pay(expected.payment === 'charged' ? WAIT.timeout : 2_000)).toBe(expected.payment)

  database.resolve('found')
  expect(new Set(await Promise.all(searches))).toEqual(new Set(['found']))
  expect(await pay(WAIT.timeout)).toBe('charged')
})
