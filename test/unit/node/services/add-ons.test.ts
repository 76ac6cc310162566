/** `node.attach`, as a user's library would use it. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { defineService, method, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Orders = defineService('orders', { version: '1.0.0' }, { count: method<[], number>() })
const orders = { count: () => 1 }
let net: TestNetwork
let node: ShoalNode
let faults: string[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  node = await net.node()
  faults = []
  node.on('fault', ({ message }) => faults.push(message))
})
afterEach(() => net.close())

it("runs the start hooks before the provider's hook at every start, and the close hook after the stop hook", async () => {
  const steps: string[] = []
  const step = (name: string) => () => steps.push(name)
  const addOn = node.attach(Orders, { start: step('first'), close: step('close') })
  node.attach('orders', { start: step('second') })
  node.attach('other', { start: step('other') })
  expect(addOn.status).toBeUndefined()
  const provide = () => net.run(node.provide(Orders, orders, { start: step('start'), stop: step('stop') }))
  await net.run((await provide()).stop())
  await provide()
  expect(addOn.status).toBe('running')
  await net.run(node.shutdown())
  expect(steps.join(' ')).toBe('first second start stop first second start stop close')
})

it('does not start a service whose add-on fails to start', async () => {
  let hasStarted = false
  node.attach(Orders, { start: () => Promise.reject(new Error('no database')) })
  const provided = node.provide(Orders, orders, { start: () => (hasStarted = true), startTimeout: 1_000 })
  await expect(net.run(provided)).rejects.toThrow(/did not start.*no database/)
  expect(hasStarted).toBe(false)
})

it('makes a stop wait while an add-on is busy, but no longer than the timeout', async () => {
  let busyUntil = net.now() + 500
  node.attach(Orders, { isBusy: () => net.now() < busyUntil })
  const registration = await net.run(node.provide(Orders, orders))
  await net.run(registration.deactivate())
  expect(net.now() - busyUntil).toBeGreaterThanOrEqual(0)
  expect(net.now() - busyUntil).toBeLessThan(100)
  await net.run(registration.resume())
  busyUntil = net.now() + 60_000
  await net.run(registration.stop({ timeout: 1_000 }))
  expect(busyUntil - net.now()).toBeGreaterThan(58_000)
})

it("adds the fields of each add-on to the provider's meta, and keeps them if new fields are too large", async () => {
  const meta = () => node.getInstances(Orders)[0]?.meta
  const [early, late] = [node.attach(Orders), node.attach(Orders)]
  early.setMeta({ early: 1 })
  const registration = await net.run(node.provide(Orders, orders, { meta: { own: 1 } }))
  expect(meta()).toEqual({ own: 1, early: 1 })
  late.setMeta({ late: 1 })
  const large = 'x'.repeat(600_000)
  registration.setMeta({ own: large })
  expect(() => late.setMeta({ late: large })).toThrow(expect.objectContaining({ code: 'TOO_LARGE' }))
  registration.setMeta({ own: 2 })
  expect(meta()).toEqual({ own: 2, early: 1, late: 1 })
})

it('delists an instance until every add-on that has failed it restores it', async () => {
  const [first, second] = [node.attach(Orders), node.attach(Orders)]
  const registration = await net.run(node.provide(Orders, orders))
  first.fail('no database')
  second.restore()
  expect(registration.health()).toMatchObject({ status: 'failed', reason: 'no database' })
  second.fail('no cache')
  first.restore()
  expect([node.getNodes(Orders), registration.reason()]).toEqual([[], 'no cache'])
  second.restore()
  expect(node.getNodes(Orders)).toEqual([node.name])
})

it('does not restore an instance whose health check fails', async () => {
  let isHealthy = false
  const addOn = node.attach(Orders)
  await net.run(node.provide(Orders, orders, { healthCheck: () => isHealthy }))
  await net.advance(60_000)
  addOn.fail('no database')
  addOn.restore()
  expect(node.health().services['orders']).toMatchObject({ status: 'failed', reason: expect.stringContaining('check') })
  isHealthy = true
  await net.advance(60_000)
  expect(addOn.status).toBe('running')
})

it('applies a fail or a restore that arrives while the service is paused when the service resumes', async () => {
  const addOn = node.attach(Orders)
  const registration = await net.run(node.provide(Orders, orders, { healthCheck: () => true }))
  const resumeAfter = async (change: () => void): Promise<unknown> => {
    await net.run(registration.pause())
    change()
    await net.run(registration.resume())
    await net.advance(60_000)
    return addOn.status
  }
  expect(await resumeAfter(() => addOn.fail('no database'))).toBe('failed')
  expect(await resumeAfter(() => addOn.restore())).toBe('running')
})

it('lists an instance that an add-on fails during its start only after the restore', async () => {
  const addOn = node.attach(Orders, { start: () => addOn.fail('no database') })
  const listed: string[][] = []
  node.on('service', () => listed.push(node.getNodes(Orders)))
  const providing = node.provide(Orders, orders)
  await net.advance(1_000)
  expect([addOn.status, listed.flat()]).toEqual(['failed', []])
  addOn.restore()
  expect((await net.run(providing)).status).toBe('running')
})

it('forgets the failure of an add-on when the service stops', async () => {
  const addOn = node.attach(Orders)
  const registration = await net.run(node.provide(Orders, orders))
  addOn.fail('no database')
  await net.run(registration.deactivate())
  await net.run(registration.resume())
  expect(addOn.status).toBe('running')
})

it('reports isBusy and close hooks that fail, and still stops and closes', async () => {
  node.attach(Orders, { isBusy: (async () => true) as never, close: () => Promise.reject(new Error('cannot close')) })
  await net.run((await net.run(node.provide(Orders, orders))).stop())
  await net.run(node.close())
  expect(faults).toEqual([expect.stringContaining('the result of isBusy must be true or false'), 'cannot close'])
})

it('reports a failing isBusy hook only once while a stop waits for another add-on', async () => {
  node.attach(Orders, { isBusy: (() => 1) as never })
  node.attach(Orders, { isBusy: () => true })
  await net.run((await net.run(node.provide(Orders, orders))).stop())
  expect(faults).toEqual([expect.stringContaining('the result of isBusy must be true or false')])
})

it.for<[string, () => unknown]>([
  ['service must be a string', () => node.attach(undefined as never)],
  ['start must be a function', () => node.attach(Orders, { start: true as never })],
  ["unknown option of attach: 'stop'", () => node.attach(Orders, { stop() {} } as never)],
  ['meta of orders must be an object', () => node.attach(Orders).setMeta([] as never)],
  ['reason must be a string', () => node.attach(Orders).fail(new Error() as never)],
])('refuses an invalid argument with the message: %s', ([message, use]) => {
  expect(use).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(message) }))
})
