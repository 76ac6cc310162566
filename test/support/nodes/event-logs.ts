/** Event subscribers that log what they receive to files, so that the log survives when the process is killed. */
import { openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import type { EventDelivery, ShoalNode } from '../../../src/index.ts'

/** Subscribes to `tick` events, and logs the number that each carries. */
export async function logTicks(node: ShoalNode, folder: string, group?: string): Promise<void> {
  const file = openSync(join(folder, `${node.name}-${process.pid}.ticks`), 'a')
  await node.subscribe('tick', (tick: number) => void writeSync(file, `${tick}\n`), { group })
}

/** Subscribes a mailer that takes 10 ms per order, and then logs the order with its event ID and retry count. */
export async function mailOrders(node: ShoalNode, folder: string): Promise<void> {
  const file = openSync(join(folder, `${node.name}-${process.pid}.mails`), 'a')
  const send = async (order: number, _event: string, { id, retry }: EventDelivery): Promise<void> => {
    await new Promise((resolve) => setTimeout(resolve, 10))
    writeSync(file, `${order} ${id} ${retry}\n`)
  }
  await node.subscribe('order.placed', send, { group: 'mailer', retries: 20 })
}

/** Returns the logged deliveries of each order. */
export function mailedOrders(folder: string): Map<number, EventDelivery[]> {
  const mails = new Map<number, EventDelivery[]>()
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.mails'))) {
    for (const line of readFileSync(join(folder, file), 'utf8').split('\n').filter(Boolean)) {
      const [order = '', id = '', retry] = line.split(' ')
      mails.set(Number(order), [...(mails.get(Number(order)) ?? []), { id, retry: Number(retry) }])
    }
  }
  return mails
}

/**
 * Returns the ticks that were logged by all processes whose `name-pid` starts with one of the prefixes, in ascending
 * order.
 */
export function loggedTicks(folder: string, ...prefixes: readonly string[]): number[] {
  const files = readdirSync(folder).filter((file) => prefixes.some((prefix) => file.startsWith(prefix)))
  const lines = files.flatMap((file) => readFileSync(join(folder, file), 'utf8').split('\n'))
  return lines
    .filter((line) => line !== '')
    .map(Number)
    .sort((one, other) => one - other)
}
