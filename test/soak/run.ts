/** `npm run soak`: runs a cluster of real processes under traffic and faults, and then checks their journals. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { constants, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { CGROUPS_NEEDED, Cgroups, hasCgroups } from '../../harness/cgroup.ts'
import { ProcessOwner } from '../../harness/process.ts'
import { bundleRelease, isInHistory, LATEST_RELEASE } from '../../harness/releases.ts'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { randomInt, seededRandom, shuffle } from '../../src/base/random.ts'
import { GROUPS, readSqliteWallets, walletsWaitingFor } from '../support/add-ons/wallet-ledger.ts'
import { pause, until } from '../support/until.ts'
import { Certificates } from './certificates.ts'
import { check, type Evidence, FAULTS, type Fault, MIB, type Sample } from './checker.ts'
import { Cluster, HOSTS, LONG_LIVED, REPLACEABLE } from './cluster.ts'
import { Database } from './database.ts'
import { deploy, INJECT } from './faults.ts'
import { readJournal } from './journal.ts'
import { checkKeyed, keyedCounts } from './keyed-checker.ts'
import { LINK, SoakNetwork } from './network.ts'
import { readHistories, savedReminders } from './reminder-store.ts'
import { report } from './report.ts'
import { checkWallets, ledgerOf, walletCounts, walletsFile } from './wallet-checker.ts'

const USAGE = 'Usage: npm run soak -- [--minutes 30] [--seed N] [--keys] [--memory MIB]'
/** The time between faults. It is longer than the timeout of the calls that a fault has delayed. */
const CALM_MS = 6_000
/** The time in which an event that waits for a subscription list is delivered or reported, and the last alarms run. */
const LATE_EVENTS_MS = 35_000

const { minutes, seed, usesOnlyKeys, memoryMib } = readOptions()
if (memoryMib !== undefined && !hasCgroups()) refuse(CGROUPS_NEEDED)
if (networkMissing('setsid', 'setpriv', 'nsenter', 'socat') !== undefined) {
  refuse(
    'The soak needs Linux network namespaces. Run it as root, with iproute2, nftables, socat and util-linux installed.',
  )
}
if (!isInHistory(LATEST_RELEASE)) {
  refuse(`The soak builds version ${LATEST_RELEASE}, which is not in the git history. Run it in a full clone.`)
}

const owner = new ProcessOwner()
const folder = mkdtempSync(join(tmpdir(), 'shoal-soak-'))
// The namespaces disappear by themselves when this process exits.
process.on('exit', () => owner.release())
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => {
    owner.release()
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    process.exit(128 + constants.signals[signal])
  })
}

console.log(`Soak of ${minutes} min with seed ${seed} on Node.js ${process.version}. The journals are in ${folder}.`)
console.log(
  `${HOSTS.length} hosts, with ${LINK.delayMs} ms of delay, ${LINK.jitterMs} ms of jitter and ${LINK.lossPercent}% loss.`,
)
const random = seededRandom(seed)
const program = await owner.bundle('test/soak/program.ts')
const libraries = {
  current: await owner.bundle('test/soak/library.ts'),
  previous: await bundleRelease(LATEST_RELEASE, ['src', 'src/http', 'src/keyed', 'src/once'], owner.createFolder()),
}
const network = await SoakNetwork.make(HOSTS.length)
const certificates = usesOnlyKeys ? undefined : new Certificates(folder)
const cgroups = new Cgroups()
const limitMemory = (): string[] => (memoryMib === undefined ? [] : cgroups.withMemory(memoryMib))
const cluster = new Cluster({ owner, network, program, libraries, folder, random, certificates, limitMemory })
const faults: Fault[] = []
const samples: Record<string, Sample[]> = {}

const interruptions: string[] = []
await soak().catch((error: Error) => interruptions.push(error.message))
await owner.stop()
await network.remove()
cgroups.remove()

const journals = cluster.processes
  .filter(({ journal }) => existsSync(journal))
  .map(({ id, version, journal }) => ({ process: id, version, entries: readJournal(journal) }))
const entries = journals.flatMap((journal) => journal.entries)
const histories = readHistories(folder)
const savedUpdates = [...new Database(folder).latestStates().flat(), ...savedReminders(histories)]
const evidence: Evidence = { journals, savedUpdates, faults, samples, minutes }
const ledger = ledgerOf(entries, existsSync(walletsFile(folder)) ? readSqliteWallets(walletsFile(folder)) : [])
const checks = [
  ...check(evidence),
  ...checkKeyed(entries, histories),
  ...checkWallets(ledger),
  { rule: 'No process crashed, and the cluster recovered from every fault', violations: interruptions },
]
console.log(`\n${report(evidence, checks, { ...keyedCounts(entries, histories), ...walletCounts(ledger) })}\n`)
if (checks.every(({ violations }) => violations.length === 0)) {
  rmSync(folder, { recursive: true })
  console.log('The soak passed.')
} else {
  console.log(`The soak failed with seed ${seed}. The journals remain in ${folder}.`)
  process.exitCode = 1
}

/** Injects rounds of all faults in random order. The first round is always completed, however long it takes. */
async function soak(): Promise<void> {
  const endAt = performance.now() + minutes * 60_000
  const isOver = (): boolean => faults.length >= FAULTS.length && performance.now() >= endAt
  for (const host of HOSTS) await cluster.start(host, REPLACEABLE.includes(host) ? 'previous' : 'current with wallets')
  await cluster.untilAllAlive()
  while (!isOver()) {
    // The rollback lets each round upgrade again, and exposes both versions to the faults.
    await deploy(cluster, 'previous')
    await pause(CALM_MS)
    for (const fault of shuffle([...FAULTS], random)) if (!isOver()) await injectAndRecover(fault)
  }
  await Promise.all(HOSTS.map((host) => cluster.request(host, 'finish')))
  await pause(LATE_EVENTS_MS)
  const waiting = (): string[] =>
    GROUPS.flatMap((group) => walletsWaitingFor(group, readSqliteWallets(walletsFile(folder))))
  await until('no wallet has a pending event', () => waiting().length === 0, { every: 1_000, show: waiting })
}

async function injectAndRecover(fault: Fault): Promise<void> {
  process.stdout.write(`${new Date().toISOString().slice(11, 19)}  ${fault.padEnd(18)}`)
  await INJECT[fault](cluster, random)
  await cluster.untilAllAlive()
  await cluster.untilSubscriptionsSpread(`probe.${faults.length}`)
  faults.push(fault)
  await pause(CALM_MS)
  for (const host of LONG_LIVED) {
    const { id } = cluster.at(host)
    const memory = await cluster.request(host, 'memory')
    const callee = cluster.at(LONG_LIVED.find((other) => other !== host)!).name
    samples[id] = [...(samples[id] ?? []), { ...memory, callCost: await cluster.request(host, 'callCost', callee) }]
    const mib = (field: keyof typeof memory): string => `${(memory[field] / MIB).toFixed(2)} MiB`
    process.stdout.write(`  ${id}: heap ${mib('heap')} (buffers ${mib('buffers')}), private ${mib('private')}`)
  }
  process.stdout.write('\n')
}

function readOptions(): { minutes: number; seed: number; usesOnlyKeys: boolean; memoryMib: number | undefined } {
  try {
    const { values } = parseArgs({
      options: {
        minutes: { type: 'string', default: '30' },
        seed: { type: 'string', default: String(randomInt(Math.random, 1_000_000)) },
        keys: { type: 'boolean', default: false },
        memory: { type: 'string' },
      },
    })
    const [minutes, seed] = [Number(values.minutes), Number(values.seed)]
    if (!(Number.isFinite(minutes) && minutes > 0))
      throw new Error(`--minutes must be above 0, not '${values.minutes}'.`)
    if (!Number.isInteger(seed)) throw new Error(`--seed must be an integer, not '${values.seed}'.`)
    if (values.memory !== undefined && !/^[1-9]\d*$/.test(values.memory))
      throw new Error(`--memory must be a number of MiB, such as 256, not '${values.memory}'.`)
    const memoryMib = values.memory === undefined ? undefined : Number(values.memory)
    return { minutes, seed, usesOnlyKeys: values.keys, memoryMib }
  } catch (error) {
    return refuse(`${(error as Error).message}\n${USAGE}`)
  }
}

function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}
