/** `npm run demo:auction` starts the processes of the auction, and kills or replaces them on the user's command. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { keepBidding } from './bots.ts'
import { LOTS } from './contract.ts'

const INSTANCES = 3
const HELP = `Type a command, and watch the page:
  kill NAME   Kill an auction process with SIGKILL, as in "kill auction-1".
  deploy      Replace the auction processes one at a time, including those that were killed.
  quit        Stop the demo. Ctrl+C does the same.`

const running = new Map<string, ChildProcess>()
const auctionNames = (): string[] => [...running.keys()].filter((name) => name.startsWith('auction-'))
let lastNumber = 0

process.once('exit', () => {
  for (const child of running.values()) child.kill('SIGKILL')
})
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130))

function fail(reason: string): never {
  console.error(`The demo failed: ${reason}`)
  process.exit(1)
}

/** Resolves when the process is ready. Only the gateway has a URL. */
async function start(file: string, name: string, seeds = ''): Promise<{ address: string; url?: string }> {
  // Exported `SHOAL_*` variables describe the user's own cluster, so the demo's nodes must not inherit them.
  const inherited = Object.entries(process.env).filter(([variable]) => !variable.startsWith('SHOAL_'))
  const child = fork(new URL(file, import.meta.url), {
    env: { ...Object.fromEntries(inherited), SHOAL_NAME: name, SHOAL_SEEDS: seeds },
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  running.set(name, child)
  child.once('exit', (code, signal) => {
    running.delete(name)
    if (code) fail(`${name} exited with code ${code}`)
    console.log(signal === null ? `${name} has left the cluster` : `${name} was killed by ${signal}`)
  })
  const [ready] = await once(child, 'message')
  console.log(`${name} is ready (pid ${child.pid})`)
  return ready
}

async function deploy(seed: string): Promise<void> {
  const oldNames = auctionNames()
  for (let i = 0; i < INSTANCES; i++) {
    await startAuction(seed)
    const old = running.get(oldNames[i] ?? '')
    if (!old?.connected) continue
    old.disconnect()
    await once(old, 'exit')
  }
  console.log('The deploy has finished')
}

function startAuction(seed: string): Promise<unknown> {
  return start('auction.ts', `auction-${++lastNumber}`, seed)
}

function kill(name: string): void {
  if (auctionNames().includes(name)) running.get(name)?.kill('SIGKILL')
  else console.log(`No auction process is named '${name}'. Running: ${auctionNames().join(', ') || 'none'}`)
}

console.log(`Starting the auction on ${process.env['DATABASE_URL'] ? 'the database in DATABASE_URL' : 'SQLite'}`)
const { address: seed, url } = await start('gateway.ts', 'gateway')
await Promise.all(Array.from({ length: INSTANCES }, () => startAuction(seed)))
if (!process.argv.includes('--no-bots')) for (const lot of LOTS) void keepBidding(`${url}/lots/${lot}`)
console.log(`\nOpen ${url} in two browser windows.\n\n${HELP}\n`)

for await (const line of createInterface({ input: process.stdin })) {
  const [command, name = ''] = line.trim().split(/\s+/)
  if (command === 'kill') kill(name)
  else if (command === 'deploy') await deploy(seed)
  else if (command === 'quit') process.exit(0)
  else console.log(HELP)
}
