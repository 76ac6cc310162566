/**
 * `npm run demo`: five processes discover each other from one seed and call each other. Then one process is killed while
 * calls are in flight, a new process joins, and one leaves gracefully. The demo uses real processes, sockets and time.
 */
import { DemoProcess } from './process.ts'
import { chapter, ms, printResult, say, summary, title, views } from './screen.ts'

const DEATH_LIMIT_MS = 30_000
/** How long to wait before the kill, so that the nodes have opened the connections on which they monitor each other. */
const MONITORING_DELAY_MS = 8_000
const CALLS_AFTER_KILL_MS = 2_000
const NAMES = ['shop-1', 'shop-2', 'shop-3', 'web-1', 'web-2']
const LATECOMER = 'shop-4'

const processes = new Map<string, DemoProcess>()
const totals: (readonly [string, string])[] = []

function get(name: string): DemoProcess {
  const found = processes.get(name)
  if (found === undefined) throw new Error(`no process ${name}`)
  return found
}

function running(): DemoProcess[] {
  return [...processes.values()].filter((process) => process.isRunning)
}

function machineMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

function sleepUntil(time: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.max(0, time - machineMs())))
}

async function launch(name: string, seeds: readonly string[]): ReturnType<typeof begin> {
  processes.set(name, new DemoProcess(name))
  return begin(name, seeds)
}

function begin(name: string, seeds: readonly string[]) {
  return get(name).ask({ kind: 'start', name, seeds, provides: name.startsWith('shop') }, 'started')
}

async function showViews(): Promise<void> {
  const rows = new Map<string, Readonly<Record<string, string>>>()
  for (const each of running()) rows.set(each.name, (await each.ask({ kind: 'view' }, 'view')).members)
  views([...processes.keys()], rows)
}

/** Returns the time by which every running process other than `except` had seen this membership event. */
async function allSaw(type: string, member: string, except = member): Promise<number> {
  const observers = running().filter((each) => each.name !== except)
  return Math.max(...(await Promise.all(observers.map((each) => each.saw(type, member, DEATH_LIMIT_MS)))))
}

async function converge(): Promise<string> {
  chapter('Five processes discover each other')
  const seed = await launch('shop-1', [])
  say(`shop-1 (pid ${get('shop-1').pid}) is at ${seed.address}, the only seed of the others`)
  const started = await Promise.all(NAMES.slice(1).map((name) => launch(name, [seed.address])))
  const seen = await Promise.all(NAMES.map((name) => allSaw('join', name, '')))
  const took = Math.max(...seen) - Math.max(...started.map(({ startedAt }) => startedAt))
  printResult('all five know each other, counted from the last start', ms(took))
  totals.push(['discovery of five processes, from the last start', ms(took)])
  await showViews()
  return seed.address
}

async function makeCalls(): Promise<void> {
  chapter('They call the prices service, provided by shop-1 to shop-3')
  for (const name of ['shop-2', 'web-1']) {
    const { servedBy, micros } = await get(name).ask({ kind: 'quote' }, 'quoted')
    const where = servedBy === name ? 'itself' : `${servedBy}, over TCP`
    printResult(`${name}: prices.quote('herring') served by ${where}`, `${micros.toFixed(0)} µs`)
    totals.push([servedBy === name ? 'a local call (median)' : 'a remote call (median)', `${micros.toFixed(0)} µs`])
  }
}

async function killOne(convergedAt: number): Promise<boolean> {
  chapter('A process is killed while it serves calls')
  const callers = [get('web-1'), get('web-2')]
  await Promise.all(callers.map((caller) => caller.ask({ kind: 'begin-calls' }, 'begun')))
  say('web-1 and web-2 call prices.quote continuously. The method is idempotent,')
  say('so a call fails over to another instance if its process dies.')
  await sleepUntil(convergedAt + MONITORING_DELAY_MS)
  const victim = get('shop-2')
  const killedAt = machineMs()
  victim.kill()
  printResult(`shop-2 (pid ${victim.pid}) is killed`, 'SIGKILL', false)
  const dead = await allSaw('dead', 'shop-2')
  printResult('all other nodes have declared shop-2 dead', `after ${ms(dead - killedAt)}`)
  await sleepUntil(killedAt + CALLS_AFTER_KILL_MS)
  const reports = await Promise.all(
    callers.map((caller) => caller.ask({ kind: 'end-calls', since: killedAt }, 'tally')),
  )
  say(`Calls in the ${ms(machineMs() - killedAt)} after the kill, including those in flight:`)
  const ok = reports.reduce((sum, { tally }) => sum + tally.ok, 0)
  const failures = reports.flatMap(({ tally }) => tally.failed)
  const slowest = Math.max(...reports.map(({ tally }) => tally.slowestMs))
  for (const { tally } of reports) say(`calls by instance: ${JSON.stringify(tally.servedBy)}`)
  printResult(`${ok} calls succeeded, ${failures.length} failed; the slowest took`, ms(slowest), failures.length === 0)
  for (const failure of failures.slice(0, 3)) say(failure)
  totals.push(['from SIGKILL until all nodes declared the process dead', ms(dead - killedAt)])
  totals.push([`failed calls after the kill, out of ${ok + failures.length}`, `${failures.length}`])
  await showViews()
  return failures.length === 0
}

async function joinLate(seed: string): Promise<boolean> {
  chapter('A new process joins')
  const { startedAt, tookMs, services } = await launch(LATECOMER, [seed])
  const known = await allSaw('join', LATECOMER)
  printResult(`${LATECOMER} joined and discovered the services ${JSON.stringify(services)}`, ms(tookMs))
  printResult(`all other nodes know ${LATECOMER}, counted from its start`, ms(known - startedAt))
  const { servedBy } = await get(LATECOMER).ask({ kind: 'quote' }, 'quoted')
  printResult(`${LATECOMER}: prices.quote('herring') was served by ${servedBy}`, '')
  totals.push(['a new node joins and discovers all services', ms(tookMs)])
  return services.includes('prices')
}

async function leaveOne(): Promise<void> {
  chapter('A process leaves gracefully')
  const leaver = get('shop-3')
  const startedAt = machineMs()
  await leaver.ask({ kind: 'leave' }, 'left')
  const known = await allSaw('leave', 'shop-3')
  printResult('all other nodes know that shop-3 has left', ms(known - startedAt))
  await leaver.close()
  totals.push(['a graceful leave reaches all nodes', ms(known - startedAt)])
  await showViews()
}

async function main(): Promise<void> {
  const startedAt = machineMs()
  title('shoal', 'service discovery and RPC for Node.js, with no broker')
  say('The demo takes about 20 seconds. Press Ctrl-C to stop it early.')
  const seed = await converge()
  const convergedAt = machineMs()
  await makeCalls()
  const noneFailed = await killOne(convergedAt)
  const sawServices = await joinLate(seed)
  await leaveOne()
  await Promise.all(running().map((each) => each.close()))
  totals.push(['the whole demo', ms(machineMs() - startedAt)])
  summary(totals)
  if (!noneFailed || !sawServices) process.exitCode = 1
}

process.once('exit', () => {
  for (const each of running()) each.kill()
})
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

main().catch((error: unknown) => {
  process.stderr.write(`\nThe demo failed: ${error instanceof Error ? error.message : String(error)}\n`)
  process.exit(1)
})
