/**
 * The line protocol between the benchmark and a peer program. Each line is one flat JSON object. Commands arrive on
 * stdin, and reports go to stdout. A program exits when its stdin closes, so it never outlives the benchmark. The Go
 * and Erlang peers use the same protocol.
 *
 * Commands:
 * - `{ do: serve, count }`, `{ do: connect, addresses }`, `{ do: cpu }` and `{ do: memory }`
 * - `{ do: calls, what, inFlight, perSecond, ms, warmupMs }`, where an optional `count` ends untimed calls early
 * - `{ do: stream, what, perSecond, ms, warmupMs }`
 * - `{ do: start, name, host, seeds }` and `{ do: leave }`
 *
 * Reports:
 * - `{ event: ready, addresses }`, `{ event: connected }`, `{ event: cpu, us }` and `{ event: figures, … }`
 * - `{ event: memory, rss }`, in bytes
 * - `{ event: started, address, calledAt }` and `{ event: left, calledAt }`
 * - `{ event: saw, what: join | gone, name, at }` and `{ event: failed, message }`
 *
 * Lists are comma-separated strings. Times are ms on the machine's monotonic clock.
 */
import { createInterface } from 'node:readline'

export function sendReport(report) {
  process.stdout.write(`${JSON.stringify(report)}\n`)
}

export function machineMs() {
  return Number(process.hrtime.bigint()) / 1e6
}

/** Returns the CPU time of this process so far, in all threads. */
export function cpuUs() {
  const { user, system } = process.cpuUsage()
  return user + system
}

/** `actions` maps each command name to a handler, which may return a report. */
export function serveCommands(actions) {
  const lines = createInterface({ input: process.stdin })
  lines.on('line', async (line) => {
    const order = JSON.parse(line)
    try {
      const report = await actions[order.do](order)
      if (report !== undefined) sendReport(report)
    } catch (error) {
      sendReport({ event: 'failed', message: `${order.do}: ${error instanceof Error ? error.stack : String(error)}` })
    }
  })
  lines.on('close', () => process.exit(0))
}
