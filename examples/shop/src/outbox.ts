/** Publishes the rows of the outbox. A row is deleted only after a mail worker has handled its event. */
import { context, propagation, ROOT_CONTEXT } from '@opentelemetry/api'
import type { ShoalNode } from 'shoal'
import { keepOne } from 'shoal/once'
import { Checkout, Database, type OutboxRow } from './contracts.js'

const IN_FLIGHT_MAX = 1_000
const POLL_MS = 500

/** Every replica may call this function. `keepOne` runs the relay on one of them. */
export function startOutboxRelay(node: ShoalNode) {
  const database = node.stub(Database)

  async function relay({ id, data }: OutboxRow, signal: AbortSignal) {
    try {
      await node.publish(Checkout.events.placed, data, { handled: ['mailer'], timeout: 120_000, signal })
    } catch (cause) {
      if (signal.aborted) return // the next relay publishes the row
      node.report(new Error(`outbox row ${id} was not handled, and will be published again`, { cause }))
      return database.countAttempt(id)
    }
    await database.deleteOutboxRow(id)
  }

  return keepOne(node, 'outbox', async ({ signal }) => {
    // Each row proceeds by itself, so that a row whose mail keeps failing does not delay the others.
    const inFlight = new Map<number, Promise<unknown>>()
    try {
      do {
        const rows = await database.readOutbox({ except: [...inFlight.keys()], limit: IN_FLIGHT_MAX - inFlight.size })
        for (const row of rows) {
          const done = context
            .with(propagation.extract(ROOT_CONTEXT, row.trace), () => relay(row, signal))
            .catch((error) => node.report(error))
            .finally(() => inFlight.delete(row.id))
          inFlight.set(row.id, done)
        }
      } while (await node.clock.sleep(POLL_MS, { signal }))
    } finally {
      await Promise.all(inFlight.values())
    }
  })
}
