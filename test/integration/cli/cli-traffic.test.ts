/** Tests what `top`, `services` and `doctor` say about services and consumer groups, against nodes on loopback. */
import { setTimeout as pause } from 'node:timers/promises'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import type { MapVertex } from '../../../src/cli/service-map/service-map-view.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { eventually } from '../../support/cli/run-cli.ts'
import { until } from '../../support/until.ts'

const cluster = new CliCluster()
afterEach(() => cluster.close())

it('top and doctor name the slow service, and not the service that waits for it', async () => {
  const [web, back] = [await cluster.start('web-1'), await cluster.start('back-1')]
  await back.provide('payments', { charge: () => pause(700) })
  await back.provide('checkout', { place: () => back.callCb('payments', 'charge', []) })
  await web.waitForServices(['checkout'])
  const load = setInterval(() => web.callCb('checkout', 'place', []).catch(() => {}), 50)
  onTestFinished(() => clearInterval(load))
  await eventually(async () => {
    const [byService, byMethod, json, doctor] = await Promise.all(
      ['top --by service', 'top --by method', 'top --by service --json', 'doctor'].map((line) => cluster.shoal(line)),
    )
    expect(byService?.out).toMatch(/^NAME .*\npayments +service +cause +1 .* own work takes \d+ ms\n/)
    expect(byMethod?.out).toMatch(/^NAME .*\npayments +charge +service +cause .*\ncheckout +place +service +- /)
    const { services } = JSON.parse(json?.out ?? '') as { services: MapVertex[] }
    const verdicts = Object.fromEntries(services.map(({ name, verdict }) => [name, verdict]))
    expect(verdicts).toMatchObject({ payments: 'cause', checkout: 'waiting' })
    expect(doctor?.out).toMatch(/note +causes +'payments\.charge' on 'back-1': own work takes \d+ ms/)
    expect(doctor?.out).not.toContain('checkout.place')
  })
})

it('top waits for a second call of a service whose only call has failed', async () => {
  const [web, back] = [await cluster.start('web-1'), await cluster.start('back-1')]
  // The services take turns, so that any three seconds contain a single call of one of them.
  const names = ['a', 'b', 'c', 'd']
  for (const name of names)
    await back.provide(name, { get: () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })) })
  await web.waitForServices(names)
  let calls = 0
  const load = setInterval(() => web.callCb(names[calls++ % names.length] ?? '', 'get', []).catch(() => {}), 500)
  onTestFinished(() => clearInterval(load))
  await eventually(async () => {
    const { out } = await cluster.shoal('top --by service')
    for (const name of names) expect(out).toMatch(new RegExp(`^${name} +service +cause +1 .* 100% fail$`, 'm'))
  })
})

it('top rejects an unknown kind of row', async () => {
  expect(await cluster.shoal('top --by zone')).toMatchObject({ code: 2, err: expect.stringContaining("got 'zone'") })
})

it('services lists a consumer group, and doctor names it once its events have no member', async () => {
  const [shop, worker] = [await cluster.start('shop-1'), await cluster.start('worker-1')]
  const member = await worker.subscribe('orders.*', () => {}, { group: 'mailer', retries: 5 })
  await until('the publisher knows the group', () => shop.getNodes('shoal.events').includes('worker-1'))
  await eventually(async () => {
    expect((await cluster.shoal('services')).out).toMatch(
      /^GROUP +MEMBERS +NODES +EVENTS\nmailer +1 +worker-1 +orders\.\*$/,
    )
    expect(JSON.parse((await cluster.shoal('services --json')).out)).toMatchObject([
      { service: 'shoal.events', node: 'worker-1', groups: [{ group: 'mailer', events: ['orders.*'] }] },
    ])
  })
  await shop.publish('orders.placed', 0)
  await member.stop()
  for (let id = 1; id <= 3; id++) await shop.publish('orders.placed', id)
  await eventually(async () => {
    const { code, out } = await cluster.shoal('doctor')
    expect(out).toMatch(
      /FAIL +groups +the group 'mailer' has no member for [34] waiting events \('orders\.placed'\) on 'shop-1'/,
    )
    expect(code).toBe(1)
  })
})
