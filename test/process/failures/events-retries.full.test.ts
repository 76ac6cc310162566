/** Publishes 10,000 orders to two mailer processes, one of which is killed or suspended every two seconds. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { mailedOrders } from '../../support/nodes/event-logs.ts'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import { until } from '../../support/until.ts'

const ORDERS = 10_000
const PER_MS = 0.5
const FAULT_INTERVAL_MS = 2_000

let processes: NodeProcesses
let shop: ShoalNode

beforeEach(async () => {
  processes = await NodeProcesses.prepare()
  shop = await createNode({ cluster: processes.cluster, name: 'shop', bind: '127.0.0.1:0' })
})
afterEach(async () => {
  await shop.close()
  await processes.stop()
})

async function mailer(name: string): Promise<NodeProcess> {
  const { process } = await processes.start(name, { seeds: [shop.address] })
  await process.request('mailOrders', processes.folder)
  return process
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

/** Alternately restarts the first mailer with SIGKILL and suspends the second, at least five times in all. */
async function injectFaults(mailers: [NodeProcess, NodeProcess], isOver: () => boolean): Promise<number> {
  let count = 0
  for (; !isOver() || count < 5; count++) {
    const startedAt = performance.now()
    if (count % 2 === 0) {
      await mailers[0].kill()
      mailers[0] = await mailer('m0')
    } else mailers[1].pause()
    await pause(FAULT_INTERVAL_MS - (performance.now() - startedAt))
    if (count % 2 === 1) mailers[1].resume()
  }
  return count
}

it('every order is mailed despite kills and suspensions, and duplicates have the same event ID', {
  timeout: 180_000,
}, async () => {
  const mailers: [NodeProcess, NodeProcess] = [await mailer('m0'), await mailer('m1')]
  await until('both are known', () => shop.getNodes('shoal.events').length === 2, { within: 30_000 })
  let isOver = false
  const troubles = injectFaults(mailers, () => isOver)
  const startedAt = performance.now()
  const taken: Promise<number>[] = []
  while (taken.length < ORDERS) {
    const due = Math.min(ORDERS, (performance.now() - startedAt) * PER_MS)
    while (taken.length < due) taken.push(shop.publish('order.placed', taken.length))
    await pause(2)
  }
  expect(new Set(await Promise.all(taken))).toEqual(new Set([1]))
  isOver = true
  await troubles
  await until('all are handled', () => shop.inspect().events.held === 0, { within: 60_000 })

  const mails = mailedOrders(processes.folder)
  const all = [...mails.values()]
  const again = all.filter((sent) => sent.some(({ retry }) => retry > 0)).length
  const twice = all.filter((sent) => sent.length > 1)
  const summary = `${await troubles} troubles, ${mails.size} orders mailed, ${again} after another try, ${twice.length} twice`
  process.stdout.write(`${summary}\n`)
  expect(mails.size).toBe(ORDERS)
  expect(again, 'a process died with orders in hand').toBeGreaterThan(0)
  expect(twice.filter((sent) => new Set(sent.map(({ id }) => id)).size > 1)).toEqual([])
  expect(shop.inspect().events.lost).toBe(0)
})
