/**
 * A busy client's heap stays level while subscriptions, metadata and nodes come and go. The nodes share this heap, so a
 * client's share is what dropping the client releases.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test } from 'vitest'
import type { Client, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { longerForRelease } from '../../support/suite-size.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void
const REFRESHES = longerForRelease(400, 10_000)
/** A call to all instances refreshes a view of this age. */
const REFRESH_MS = 250
/** The codec's bounded caches of keys and generated code fill slowly, and so does the list of recent departures. */
const GROWTH_BYTES_MAX = 600_000
const handlers = { get: () => 1 }

async function heapBytes(): Promise<number> {
  for (let i = 0; i < 3; i++) await new Promise(setImmediate).then(() => gc())
  return process.memoryUsage().heapUsed
}

test.each(['seeds', 'via'])(
  `a client with %s retains no more after ${REFRESHES} refreshes than after a quarter of them`,
  { timeout: 900_000 },
  async (route) => {
    const net = createTestNetwork()
    onTestFinished(() => net.close())
    const web = await net.node({ name: 'web' })
    let changes = 0
    const nextMeta = () => ({ users: 'x'.repeat(700), change: changes++ })
    const rooms = await Promise.all([0, 1, 2, 3].map((i) => web.provide(`room-${i}`, handlers, { meta: nextMeta() })))
    let subscription = await web.subscribe('user.first', () => {})
    let pod: ShoalNode | undefined
    const clients = new Map<string, Client>()

    async function churn(step: number): Promise<void> {
      for (const room of rooms) room.setMeta(nextMeta())
      await net.run(subscription.stop())
      subscription = await net.run(web.subscribe(`user.${changes}`, () => {}))
      if (step % 100 !== 0) return
      if (pod !== undefined && step % 200 === 0) net.crash(pod)
      else if (pod !== undefined) await net.run(pod.shutdown())
      pod = await net.node({ seeds: [web] })
      await pod.provide('room-0', handlers, { meta: nextMeta() })
    }

    /** Every tenth call has a filter, which makes the client fetch the large metadata. */
    async function call(name: string, step: number): Promise<void> {
      const options = { all: true, timeout: 1_000, ...(step % 10 === 0 && { where: () => true }) } as const
      const stub = (clients.get(name) as Client).stub<typeof handlers>('room-0', options)
      expect(await net.run(stub.get())).toContainEqual({ node: 'web', ok: true, value: 1 })
    }

    async function runClients(): Promise<void> {
      for (const name of ['short', 'long'])
        clients.set(name, await net.client({ name, ...(route === 'via' ? { via: web } : { seeds: [web] }) }))
      for (let step = 0; step < REFRESHES; step++) {
        await churn(step)
        await net.advance(REFRESH_MS)
        await call('long', step)
        if (step < REFRESHES / 4) await call('short', step)
      }
      for (const client of clients.values()) await net.run(client.close())
    }

    async function retainedBy(name: string): Promise<number> {
      const before = await heapBytes()
      clients.delete(name)
      return before - (await heapBytes())
    }

    await runClients()
    await net.advance(60_000)
    await heapBytes()
    const short = await retainedBy('short')
    const long = await retainedBy('long')
    expect(long).toBeGreaterThan(10_000) // Otherwise something still refers to the client.
    expect(long - short).toBeLessThan(GROWTH_BYTES_MAX)
  },
)
