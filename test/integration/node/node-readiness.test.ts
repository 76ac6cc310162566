/** When the HTTP health endpoint reports a node as ready, which a rolling restart waits for. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { afterEach, expect, it } from 'vitest'
import { createNode, defineService, method } from '../../../src/index.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

function statusOf(address: string | undefined, path = '/ready'): Promise<number> {
  return fetch(`http://${address}${path}`).then(({ status }) => status)
}

it('a node is live but not ready while createNode is still joining', async () => {
  const bind = `127.0.0.1:${await freePort()}`
  let giveUp = (): void => {}
  const seeds = [() => new Promise<string[]>((resolve) => (giveUp = () => resolve([])))]
  const options = { cluster: nodes.cluster, name: 'a', bind: '127.0.0.1:0', requireSeed: true } as const
  const created = rejection(createNode({ ...options, seeds, health: { bind } }))
  await until('it answers', () =>
    statusOf(bind, '/live')
      .then((status) => status === 200)
      .catch(() => false),
  )
  expect(await statusOf(bind)).toBe(503)
  giveUp()
  expect(await created).toMatchObject({ code: 'JOIN_FAILED' })
  await expect(statusOf(bind)).rejects.toThrow()
})

it('a node is ready only while all services in health.services are running', async () => {
  const Users = defineService('users', { version: '1.0.0' }, { get: method<[], number>() })
  const a = await nodes.start('a', { health: { bind: '127.0.0.1:0', services: [Users, 'billing'] } })
  expect([await statusOf(a.healthAddress), a.health()]).toEqual([503, { live: true, ready: false, services: {} }])
  await a.provide(Users, { get: () => 1 })
  const billing = await a.provide('billing', { charge: () => 1 }, { paused: true })
  expect(await statusOf(a.healthAddress)).toBe(503)
  await billing.resume()
  expect(await statusOf(a.healthAddress)).toBe(200)
  await billing.stop()
  expect(await statusOf(a.healthAddress)).toBe(503)
})

it('connections that send nothing or half a request are closed, so that they cannot lock out health probes', async () => {
  const a = await nodes.start('a', { health: { bind: '127.0.0.1:0' } })
  const port = Number(a.healthAddress?.split(':')[1])
  const idleSockets = Array.from({ length: 64 }, (_, at) => {
    const socket = connect(port, '127.0.0.1')
      .on('error', () => {})
      .resume()
    if (at % 2 === 0) socket.write('GET /live HTTP/1.1\r\nHost')
    return socket
  })
  await Promise.all(idleSockets.map((socket) => once(socket, 'connect')))
  await until('the endpoint has closed them all', () => idleSockets.every((socket) => socket.closed), {
    within: 25_000,
  })
  expect(await statusOf(a.healthAddress, '/live')).toBe(200)
})

it('a node stays ready when a service is paused, drained or deactivated on purpose', async () => {
  const a = await nodes.start('a')
  const registration = await a.provide('users', { get: () => 1 })
  for (const operation of ['pause', 'drain', 'deactivate'] as const) {
    await registration[operation]()
    expect([operation, a.health().ready]).toEqual([operation, true])
    await registration.resume()
  }
})

it.each([['users'], [[1]], [7]])('an invalid health.services is rejected: %j', async (services) => {
  const error = await rejection(nodes.start('a', { health: { bind: '127.0.0.1:0', services: services as never } }))
  expect(error).toMatchObject({ code: 'INVALID_OPTION', message: expect.stringMatching(/^health\.services must be/) })
})

it.each(['/live', '/ready'])('%s shows that a service has failed, but not the error of its hook', async (path) => {
  const a = await nodes.start('a', { health: { bind: '127.0.0.1:0' } })
  const check = () => Promise.reject(new Error('cannot connect to postgres://shop:secret@db'))
  await a.provide('users', { get: () => 1 }, { healthCheck: { check, delay: 0 } })
  await until('the node knows the reason', () => a.health().services['users']?.reason?.includes('secret'))
  const body = await (await fetch(`http://${a.healthAddress}${path}`)).json()
  expect(body).toEqual({ live: true, ready: false, services: { users: { status: 'failed', adminStatus: 'active' } } })
})
