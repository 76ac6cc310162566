/**
 * `npm run demo:nestjs` starts five NestJS applications: an HTTP gateway and two instances each of two services. It kills
 * one instance of each service while requests are in flight.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { extname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'

const CLIENTS = 16
/** The number of requests before the kill, and again after it. */
const REQUESTS = 1_000

const processes: ChildProcess[] = []
process.once('exit', () => {
  for (const each of processes) each.kill('SIGKILL')
})

/** Starts an application. Resolves when it is ready, with its gossip address or, for the gateway, its URL. */
async function start(name: string, seeds = ''): Promise<{ readonly child: ChildProcess; readonly address: string }> {
  // Exported `SHOAL_*` variables describe the user's own cluster, so the demo's nodes must not inherit them.
  const inherited = Object.entries(process.env).filter(([variable]) => !variable.startsWith('SHOAL_'))
  const env = { ...Object.fromEntries(inherited), SHOAL_BIND: '127.0.0.1:0', SHOAL_SEEDS: seeds, PORT: '0' }
  const child = fork(join(import.meta.dirname, name + extname(import.meta.filename)), { env })
  processes.push(child)
  const ended = once(child, 'exit').then(() => Promise.reject(new Error(`${name} exited before it was ready`)))
  const [address] = await Promise.race([once(child, 'message'), ended])
  return { child, address }
}

const stock = await start('stock')
const orders = await start('orders', stock.address)
const others = ['stock', 'orders', 'gateway'].map((name) => start(name, `${stock.address} ${orders.address}`))
const url = (await Promise.all(others)).at(-1)?.address
console.log(`The gateway is listening at ${url}/orders/42`)

let isStopped = false
let answered = 0
let slowestMs = 0
const failures: string[] = []

async function client(): Promise<void> {
  while (!isStopped) {
    const startedAt = performance.now()
    const response = await fetch(`${url}/orders/42`)
    const text = await response.text()
    if (text === '{"id":"42","item":"herring","left":7}') answered++
    else failures.push(text)
    slowestMs = Math.max(slowestMs, performance.now() - startedAt)
  }
}

async function requests(count: number): Promise<void> {
  const last = answered + failures.length + count
  while (answered + failures.length < last) await pause(10)
}

const clients = Array.from({ length: CLIENTS }, client)
await requests(REQUESTS)
for (const { child } of [stock, orders]) child.kill('SIGKILL')
console.log(`Killed one instance of each service after ${answered} requests`)
await requests(REQUESTS)
isStopped = true
await Promise.all(clients)
console.log(`${answered} requests succeeded, ${failures.length} failed; the slowest took ${slowestMs.toFixed()} ms`)
for (const failure of failures.slice(0, 3)) console.log(failure)
process.exit(failures.length === 0 ? 0 : 1)
