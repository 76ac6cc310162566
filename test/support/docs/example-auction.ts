/** Runs `npm run demo:auction` for one test, and uses the demo through its terminal and its HTTP routes. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { Bid, LotView } from '../../../examples/auction/contract.ts'
import { freePort } from '../network/free-ports.ts'
import { until } from '../until.ts'

/** A node that reads either `SHOAL_*` variable fails to start. */
const EXPORTED = { SHOAL_RPC_BIND: '127.0.0.1:invalid', SHOAL_KEYS: 'invalid', NODE_ENV: 'production' }

export interface RunningAuction {
  readonly url: string
  type(command: string): void
  /** Suspends a process of the demo with SIGSTOP. */
  freeze(name: string): void
  /** Like `until`, but fails as soon as the demo has exited, and shows the demo's output. */
  until<T>(what: string, poll: () => T | Promise<T>): Promise<Exclude<T, false | undefined>>
  untilPrinted(text: string): Promise<unknown>
  /** Repeats the bid until its outcome is known, and returns the HTTP status. */
  bid(lot: string, bid: Bid): Promise<number>
  get(lot: string): Promise<LotView>
  /** Resolves with the exit code once every process of the demo has closed its output. */
  quit(): Promise<number | null>
}

/** A round lasts an hour, so no lot closes by itself. */
export async function startAuction(
  database: { DATABASE_URL: string } | { DATABASE_FILE: string },
  ...flags: string[]
): Promise<RunningAuction> {
  const demo = spawn('npm', ['run', '--silent', 'demo:auction', '--', ...flags], {
    cwd: join(import.meta.dirname, '../../..'),
    env: {
      ...process.env,
      ...EXPORTED,
      DATABASE_URL: '',
      ...database,
      PORT: String(await freePort()),
      ROUND_SECONDS: '3600',
    },
    detached: true,
  })
  let output = ''
  let isClosed = false
  for (const stream of [demo.stdout, demo.stderr]) stream.on('data', (chunk) => (output += chunk))
  demo.once('close', () => (isClosed = true))
  onTestFinished(() => {
    if (!isClosed && demo.pid !== undefined) process.kill(-demo.pid, 'SIGKILL')
  })

  const polling = { within: 480_000, every: 100, show: () => output }
  const eventually: RunningAuction['until'] = (what, poll) => {
    const pollWhileRunning = () => {
      if (isClosed) throw new Error(`The demo exited while the test waited until ${what}:\n${output}`)
      return poll()
    }
    return until(what, pollWhileRunning, polling)
  }
  const url = await eventually('the demo is ready', () => /Open (\S+) in/.exec(output)?.[1])
  const request = (path: string, init: RequestInit = {}) =>
    eventually(`${path} is answered`, () =>
      fetch(`${url}${path}`, init)
        .then(async (response) => ({ status: response.status, text: await response.text() }))
        .then((answer) => answer.status < 500 && answer)
        .catch(() => undefined),
    )

  return {
    url,
    type: (command) => demo.stdin.write(`${command}\n`),
    freeze: (name) => process.kill(Number(new RegExp(`${name} is ready \\(pid (\\d+)`).exec(output)![1]), 'SIGSTOP'),
    until: eventually,
    untilPrinted: (text) => eventually(`the demo prints '${text}'`, () => output.includes(text)),
    async bid(lot, bid) {
      const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(bid) }
      return (await request(`/lots/${lot}/bids`, init)).status
    },
    get: async (lot) => JSON.parse((await request(`/lots/${lot}`)).text),
    async quit() {
      demo.stdin.write('quit\n')
      await until('all processes have exited', () => isClosed, polling)
      return demo.exitCode
    },
  }
}
