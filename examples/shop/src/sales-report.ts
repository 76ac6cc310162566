/** A scheduled job that sums up the sales of each minute. */
import type { ShoalNode } from 'shoal'
import { runOnce } from 'shoal/once'
import { Database } from './contracts.js'

const MINUTE_MS = 60_000
/** The job starts this long after its minute has ended, in case the clock of the database is behind. */
const DELAY_MS = 5_000

/** Safe to run twice: the report is computed from the orders, and replaces any earlier report of the same minute. */
export async function writeSalesReport(node: ShoalNode, from: number) {
  const database = node.stub(Database)
  const sales = await database.sumSales({ from, to: from + MINUTE_MS })
  await database.saveReport({ minute: new Date(from).toISOString(), ...sales })
}

/** Every replica may call this function. It resolves when the node closes. */
export async function scheduleSalesReports(node: ShoalNode) {
  let from = Math.floor(node.clock.wallTime() / MINUTE_MS) * MINUTE_MS
  while (await node.clock.sleep(Math.max(0, from + MINUTE_MS + DELAY_MS - node.clock.wallTime()))) {
    // `runOnce` saves duplicate work, but a crash or a network partition can still run the job twice.
    const id = `sales-report:${new Date(from).toISOString()}`
    await runOnce(node, id, () => writeSalesReport(node, from), { retry: true }).catch((error) => node.report(error))
    from += MINUTE_MS
  }
}
