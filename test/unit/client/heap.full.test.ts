/** A busy client's heap stays level while subscriptions, metadata and nodes come and go. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test } from 'vitest'
import type { Client, ShoalNode } from '../../../src/index.js'
import { createTestNetwork } from '../../../src/testing/index.js'
import { longerForRelease } from '../../support/suite-size.js'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void
const REFRESHES = longerForRelease(300, 10_000)
/** A call to all instances refreshes a view of this age. */
const REFRESH_MS = 250

async function heapBytes(): Promise<number> {
  for (let i = 0; i < 3; i++) await new Promise(setImmediate).then(() => gc())
  return process.memoryUsage().heapUsed
}

test.each(['seeds', 'via'])(
  `a client with %s retains no more after ${REFRESHES} refreshes`,
  { timeout: 900_000 },
  async (route) => {
    const net = createTestNetwork()
    onTestFinished(() => net.close())
    const web = await net.node({ name: 'web' })
    let changes = 0
    const nextMeta = () => ({ users: 'x'.repeat(1_000), change: changes++ })
    const handlers = { get: () => 1 }
    const rooms = await Promise.all(
      Array.from({ length: 8 }, (_, i) => web.provide(`room-${i}`, handlers, { meta: nextMeta() })),
    )
    let subscription = await web.subscribe('user.first', () => {})
    const held: { client?: Client } = {}
    let pod: ShoalNode | undefined

    async function churn(step: number): Promise<void> {
      for (const room of rooms) room.setMeta(nextMeta())
      await net.run(subscription.stop())
      subscription = await net.run(web.subscribe(`user.${changes}`, () => {}))
      if (step % 25 !== 0) return
      if (pod !== undefined && step % 50 === 0) net.crash(pod)
      else if (pod !== undefined) await net.run(pod.shutdown())
      pod = await net.node({ seeds: [web] })
      await pod.provide('room-0', handlers, { meta: nextMeta() })
    }

    async function runClient(refreshes: number): Promise<void> {
      held.client = await net.client(route === 'via' ? { via: web } : { seeds: [web] })
      for (let step = 0; step < refreshes; step++) {
        await churn(step)
        await net.advance(REFRESH_MS)
        const options = { all: true, timeout: 1_000, where: () => true } as const
        const results = await net.run(held.client.stub<typeof handlers>('room-0', options).get())
        expect(results).toContainEqual({ node: 'web', ok: true, value: 1 })
      }
      await net.run(held.client.close())
    }

    /** The nodes share this heap and remember departures, so the client's share is what dropping it releases. */
    async function retainedAfter(refreshes: number): Promise<number> {
      await runClient(refreshes)
      await net.advance(60_000)
      const before = await heapBytes()
      delete held.client
      return before - (await heapBytes())
    }

    const short = await retainedAfter(50)
    const long = await retainedAfter(REFRESHES)
    expect(short).toBeGreaterThan(10_000)
    expect(long - short).toBeLessThan(300_000)
  },
)
