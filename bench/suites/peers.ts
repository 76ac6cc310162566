/**
 * The `peers` suite. It compares shoal with every peer that is available on this machine. A peer that is not
 * installed is only reported.
 */
import { randomBytes } from 'node:crypto'
import { pathToFileURL } from 'node:url'
import { CGROUPS_NEEDED, Cgroups, hasCgroups } from '../../harness/cgroup.ts'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { type CallPeer, callPeers } from '../lib/call-peers.ts'
import { PeerProcesses } from '../lib/line-process.ts'
import { type MemberPeer, memberPeers } from '../lib/member-peers.ts'
import { type BenchOptions, hasTimeBudget, pairsOf, ROUNDS_PER_PAIR, repeatsOr } from '../lib/options.ts'
import { writeCertificates } from '../lib/peer-certificates.ts'
import type { MembershipMeasurement, MembershipSink } from '../lib/peer-cluster.ts'
import { CALL_PARTS, type CallPartName } from '../lib/peer-measurements.ts'
import type { PartName } from '../lib/peer-options.ts'
import { prepare } from '../lib/peer-requirements.ts'
import { describeRatio, meetsTarget, RATIOS, ratioOf } from '../lib/peer-targets.ts'
import { pinnableCore } from '../lib/pinning.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import { formatNumber } from '../lib/table.ts'
import { type PeerCallSample, PeerCalls } from '../scenarios/peer-calls.ts'
import { runHostLoss, runPeerMembership } from '../scenarios/peer-membership.ts'
import {
  CONTAINER_FLAGS,
  CONTAINER_NOTE,
  MINIMAL_NOTE,
  placementNote,
  productionCharts,
  productionNotes,
} from './peers-report.ts'

type Peer = CallPeer | MemberPeer

const ALWAYS_MEASURED = ['shoal', 'shoal, lan', 'raw TCP', 'JSON over TCP']
/** Every measurement runs this many rounds even after its part's time budget, so that its median means something. */
const ROUNDS_MIN = 3
const QUICK_WARMUP_SHARE = 0.1
/** Each cluster is measured for this many joins and leaves before a new cluster is started. */
const REPEATS_PER_CLUSTER = 3
const MEMBERSHIP_SECONDS = 360
const HOST_LOSS_SECONDS_PER_CLUSTER = 70
/** On a slow machine, shoal is more patient with unresponsive members for 15 s after a mass start. */
const HOST_LOSS_IDLE_MS = { usual: 20_000, quick: 1_000 } as const
const HOST_LOSS_NOTE =
  '\nEach process has a host of its own. A lost host sends nothing: no TCP reset, no reply to a connect and no ICMP error.'

const MEMBERSHIP_COLUMNS: Readonly<Record<MembershipMeasurement, string>> = {
  boot: 'cold start',
  join: 'join',
  leave: 'leave',
  kill: 'kill',
  'one-host': 'one host',
  'third-of-hosts': 'a third of the hosts',
}

export const peersSuite: Suite = {
  name: 'peers',
  description:
    'compares calls with Moleculer, NATS, grpc-js, HTTP and erpc, or membership with memberlist, Serf and swim-js',
  plan: (options) => {
    const plans = options.peers.parts.map((part) => planOf(part, options))
    const sum = (key: 'steps' | 'seconds'): number => plans.reduce((total, plan) => total + plan[key], 0)
    return { steps: sum('steps'), seconds: sum('seconds') * (options.quick ? 0.4 : 1) }
  },
  run: runPeers,
  // Results with different documents are not comparable, and `--compare` points out options that differ.
  options: { productionDocuments: 'eight orders' },
}

/** Assumes that every peer is available. */
function planOf(part: PartName, options: BenchOptions): { steps: number; seconds: number } {
  const { repeats } = options
  if (part === 'membership') {
    return { steps: clustersFor(repeats) * memberPeers('', '').length, seconds: MEMBERSHIP_SECONDS }
  }
  if (part === 'host-loss') {
    const steps = repeats * memberPeers('', '').length
    return { steps, seconds: steps * HOST_LOSS_SECONDS_PER_CLUSTER }
  }
  const warmups = callPeers('', '').filter(({ parts }) => part in parts).length
  const { pairs } = pairsOf(options)
  return { steps: pairs * (warmups + roundsOf(options)), seconds: pairs * CALL_PARTS[part].seconds }
}

/** The rounds of each pair of processes. The speed of a virtual machine varies too much for only a few rounds. */
function roundsOf(options: BenchOptions): number {
  return options.quick ? pairsOf(options).rounds : repeatsOr(options, ROUNDS_PER_PAIR)
}

function clustersFor(repeats: number): number {
  return Math.ceil(repeats / REPEATS_PER_CLUSTER)
}

async function runPeers(bench: Bench): Promise<void> {
  const { parts, isPinned } = bench.options.peers
  // The peer programs pass this value to `import()`, which does not accept a Windows path.
  const library = pathToFileURL(await bench.program('library')).href
  const runId = randomBytes(6).toString('hex')
  const callParts = parts.filter((part) => part !== 'membership' && part !== 'host-loss')
  const candidates = callPeers(library, runId).filter((peer) => callParts.some((part) => part in peer.parts))
  bench.note(`\nVersions, on Node.js ${process.versions.node}:`)
  const peers = await readyPeers(candidates, bench)
  const members = parts.length > callParts.length ? await readyPeers(memberPeers(library, runId), bench) : []
  const core = isPinned ? pinnableCore() : undefined
  if (callParts.length > 0) bench.note(placementNote(core))
  if (callParts.length > 0 && bench.options.quick) {
    bench.note('With --quick, the warm-up is too short for the slower peers, so --check skips the targets.')
  }
  for (const part of callParts) {
    const participants = peers.filter((peer) => part in peer.parts)
    await measureCalls(part, participants, core, bench)
  }
  if (parts.includes('membership')) await measureMembership(members, bench)
  if (parts.includes('host-loss')) await measureHostLoss(members, bench)
}

/** Prepares the selected peers, notes the version of each product, and returns the peers that can be measured. */
async function readyPeers<P extends Peer>(all: readonly P[], { options, note }: Bench): Promise<P[]> {
  const { wanted, install } = options.peers
  const selected = all.filter(
    (peer) =>
      wanted === undefined ||
      ALWAYS_MEASURED.includes(peer.name) ||
      wanted.some((text) => peer.name.toLowerCase().includes(text)),
  )
  const ready = new Set<string>()
  for (const [product, needs] of new Map(selected.map((peer) => [productOf(peer), peer.needs]))) {
    const state = await prepare(needs, { install, log: (line) => process.stderr.write(`${product}: ${line}\n`) })
    if (state.ready) ready.add(product)
    if (!state.ready) note(`* ${product} is NOT MEASURED: ${state.reason}`)
    else if (state.versions !== '') note(`* ${product}: ${state.versions}`)
  }
  return selected.filter((peer) => ready.has(productOf(peer)))
}

/** A membership system can take part in several configurations, which share their requirements. */
function productOf(peer: Peer): string {
  return 'product' in peer ? peer.product : peer.name
}

async function measureCalls(
  part: CallPartName,
  peers: readonly CallPeer[],
  core: number | undefined,
  bench: Bench,
): Promise<void> {
  const { table, memoryMib } = CALL_PARTS[part]
  if (memoryMib !== undefined && !hasCgroups()) return bench.note(`\n${table} is NOT MEASURED. ${CGROUPS_NEEDED}`)
  if (part === 'production') for (const line of productionNotes(peers)) bench.note(line)
  if (part === 'container') bench.note(CONTAINER_NOTE)
  if (part === 'minimal') bench.note(MINIMAL_NOTE)
  const rounds: PeerCallSample[][] = []
  bench.atEnd(() => {
    if (part === 'production' && rounds.length > 0)
      for (const chart of productionCharts(rounds.flat())) bench.chart(chart)
  })
  for (let pair = 0; pair < pairsOf(bench.options).pairs; pair++) await measurePair(part, peers, core, rounds, bench)
  if (core !== undefined && !bench.options.quick) checkTargets(part, rounds, bench)
}

/** Starts a new caller and callee for each peer, and adds the samples of each round to `rounds`. */
async function measurePair(
  part: CallPartName,
  peers: readonly CallPeer[],
  core: number | undefined,
  rounds: PeerCallSample[][],
  bench: Bench,
): Promise<void> {
  const { options, owner } = bench
  const { table, seconds, memoryMib } = CALL_PARTS[part]
  const lateAt = hasTimeBudget(options) ? performance.now() + seconds * 1_000 : Number.POSITIVE_INFINITY
  const processes = new PeerProcesses(owner)
  const cgroups = new Cgroups()
  const env = {
    ...((part === 'production' || part === 'container') && {
      BENCH_CERTIFICATES: writeCertificates(owner.createFolder()),
    }),
    ...(part === 'container' && { NODE_OPTIONS: CONTAINER_FLAGS }),
  }
  const limit = (): string[] => (memoryMib === undefined ? [] : cgroups.withMemory(memoryMib))
  const calls = new PeerCalls(
    processes,
    { part, core, env, limit, windowMs: options.peers.windowMs, warmupShare: options.quick ? QUICK_WARMUP_SHARE : 1 },
    {
      miss: (what) => bench.miss(`${table}: ${what}`),
      warn: (what) => bench.note(`\nUnreliable: ${table}: ${what}.`),
      record: ({ peer, column: { title, unit, measure }, value }) => {
        const better = measure === 'rate' ? 'higher' : 'lower'
        bench.record({ table, row: peer, column: title, unit, better, value })
      },
    },
  )
  try {
    for (const peer of peers) {
      bench.step(`${part}: warming up ${peer.name}`)
      await calls.add(peer)
    }
    for (let round = 0; round < roundsOf(options); round++) {
      bench.step(`${part}: round ${rounds.length + 1}`)
      const onlyThroughput = round >= ROUNDS_MIN && performance.now() >= lateAt
      const samples = await calls.runRound(rounds.length, { onlyThroughput })
      if (samples.length === 0) break
      rounds.push(samples)
      recordRatios(part, samples, bench)
    }
  } finally {
    await processes.endAll()
    cgroups.remove()
  }
}

function recordRatios(part: CallPartName, round: readonly PeerCallSample[], { record }: Bench): void {
  for (const ratio of RATIOS.filter((candidate) => candidate.part === part)) {
    const value = ratioOf(ratio, round)
    if (value === undefined) continue
    const better = 'column' in ratio && ratio.column.measure === 'rate' ? 'higher' : 'lower'
    record({ table: 'Ratios', row: ratio.title, column: 'ratio', unit: '', better, value })
  }
}

function checkTargets(part: CallPartName, rounds: readonly PeerCallSample[][], { missTarget }: Bench): void {
  for (const ratio of RATIOS.filter((candidate) => candidate.part === part)) {
    const values = rounds.flatMap((round) => ratioOf(ratio, round) ?? [])
    const { median } = summarize(values)
    if (values.length > 0 && !meetsTarget(ratio, median))
      missTarget(`${describeRatio(ratio)} is ${formatNumber(median)}`)
  }
}

async function measureMembership(peers: readonly MemberPeer[], bench: Bench): Promise<void> {
  const { nodes, quick, repeats } = bench.options
  await runPeerMembership(
    peers,
    new PeerProcesses(bench.owner),
    { nodes, kills: quick ? 1 : 2, repeats: REPEATS_PER_CLUSTER, rounds: clustersFor(repeats) },
    membershipSink(bench, `Time until all ${nodes} processes have seen a change`, 'per cluster'),
  )
}

async function measureHostLoss(peers: readonly MemberPeer[], bench: Bench): Promise<void> {
  const missing = networkMissing()
  if (missing !== undefined) return bench.note(`\nHOST LOSS NOT MEASURED: each host is a network namespace. ${missing}`)
  const { nodes, quick, repeats, seed } = bench.options
  const sink = membershipSink(bench, `Time until lost hosts are dead everywhere, ${nodes} hosts`, 'with lost hosts')
  bench.note(HOST_LOSS_NOTE)
  await runHostLoss(
    peers,
    new PeerProcesses(bench.owner),
    { nodes, rounds: repeats, seed, idleMs: quick ? HOST_LOSS_IDLE_MS.quick : HOST_LOSS_IDLE_MS.usual },
    // Only the membership part reports the cold start.
    { ...sink, record: (peer, measurement, ms) => measurement !== 'boot' && sink.record(peer, measurement, ms) },
  )
}

function membershipSink({ step, miss, record }: Bench, table: string, falseDeathsColumn: string): MembershipSink {
  return {
    step,
    miss,
    record: (peer, measurement, value) =>
      record({ table, row: peer, column: MEMBERSHIP_COLUMNS[measurement], unit: 'ms', better: 'lower', value }),
    falseDeaths: (peer, value) => {
      record({ table: 'False deaths', row: peer, column: falseDeathsColumn, unit: '', better: 'lower', value })
      if (value > 0 && peer.startsWith('shoal')) miss(`${peer}: ${value} dead events for live processes`)
    },
  }
}
