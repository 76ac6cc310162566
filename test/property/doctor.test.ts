/** Generates clusters with known faults, and checks that no line of `shoal doctor` contradicts another or the faults. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { diagnose } from '../../src/cli/doctor/diagnosis.ts'
import type { Check, Finding } from '../../src/cli/doctor/finding.ts'
import type { Probe } from '../../src/cli/doctor/snapshot.ts'
import type { Member } from '../../src/index.ts'
import { TAG_BOOT_ID, TAG_ZONE } from '../../src/membership/wire/tags.ts'
import type { NodeReport } from '../../src/node/diagnostics/report.ts'
import type { Instance } from '../../src/registry/index.ts'
import { EMPTY_REPORT, instanceAt, memberNamed, STATS } from '../support/cli/cli-fixtures.ts'

const REPORT: NodeReport = {
  ...EMPTY_REPORT,
  limits: ['heap', 'descriptors'].map((of) => ({ of, used: 1, limit: 100 })),
}
const NO_ANSWER = { own: undefined, members: [], udp: undefined, stats: undefined, report: undefined, error: 'failed' }
const callsFail = (code: string, reason?: string): Partial<Probe> => ({
  stats: { code, reason, message: 'failed' },
  report: { code, reason, message: 'failed' },
})

const NEED_REPORT: readonly Check[] = ['memory', 'descriptors']
const NEED_STATS: readonly Check[] = [...NEED_REPORT, 'versions', 'clocks', 'loops']
const NEED_RPC: readonly Check[] = [...NEED_STATS, 'calls']
const NEED_GOSSIP: readonly Check[] = [...NEED_RPC, 'addresses', 'udp', 'names', 'views', 'deaths']

/** What probing a node in each condition returns, and the checks that must not vouch for that node. */
const CONDITIONS = {
  healthy: [{}, []],
  frozen: [{ ...NO_ANSWER, reason: 'no-reply' }, NEED_GOSSIP],
  crashed: [{ ...NO_ANSWER, reason: 'ECONNREFUSED' }, NEED_GOSSIP],
  firewalled: [{ ...NO_ANSWER, reason: 'connect-timeout' }, NEED_GOSSIP],
  outOfDescriptors: [{ ...NO_ANSWER, reason: 'closed-early', udp: true }, NEED_GOSSIP],
  rpcBlocked: [callsFail('UNREACHABLE'), NEED_RPC],
  tooSlow: [callsFail('DEADLINE_EXCEEDED'), NEED_RPC],
  certificateExpired: [callsFail('UNREACHABLE', 'tls-expired'), NEED_RPC],
  rejectsCertificate: [callsFail('UNREACHABLE', 'tls-own-certificate-rejected'), NEED_RPC],
  withoutRpc: [{ stats: undefined, report: undefined }, NEED_RPC],
  unauthorized: [callsFail('UNAUTHORIZED'), NEED_STATS],
  older: [{ report: { code: 'NO_METHOD', message: 'failed' } }, NEED_REPORT],
  udpBlocked: [{ udp: false }, ['udp']],
  loopBlocked: [{ stats: { ...STATS, loopLagMs: 3_000 } }, ['loops']],
} satisfies Record<string, readonly [Partial<Probe>, readonly Check[]]>

type Condition = keyof typeof CONDITIONS

interface Node {
  readonly name: string
  readonly condition: Condition
  /** The state in which the other nodes list this node. */
  readonly state: Member['state']
  readonly isSeed: boolean
  readonly zone: string
}

const answers = ({ condition }: Pick<Node, 'condition'>): boolean => !('error' in CONDITIONS[condition][0])
const isRunning = ({ condition }: Node): boolean => condition !== 'crashed' && condition !== 'firewalled'

function clusters(conditions: readonly Condition[]): fc.Arbitrary<Node[]> {
  const node = fc.record({
    condition: fc.constantFrom(...conditions),
    state: fc.constantFrom('alive', 'suspect', 'dead'),
    isSeed: fc.boolean(),
    zone: fc.constantFrom('east', 'west'),
  })
  return fc
    .array(node, { minLength: 1, maxLength: 5 })
    .filter((nodes) => nodes.some(answers))
    .map((nodes) => nodes.map((each, at) => ({ ...each, name: `n${at}`, state: answers(each) ? 'alive' : each.state })))
}

/** Runs the checks on a cluster in which each node provides a service of its own. */
function findingsOf(nodes: readonly Node[]): Finding[] {
  const members = nodes.map(({ name, state, zone }, at) => ({
    ...memberNamed(name, state),
    address: `10.0.0.${at}:7946`,
    tags: { [TAG_BOOT_ID]: name, [TAG_ZONE]: zone },
  }))
  const dead = nodes.filter(({ state }) => state === 'dead')
  const loss = { agoMs: 40_000, before: nodes.length }
  const history = {
    deaths: dead.map(({ name }) => ({ ...loss, node: name, bootId: name, wasReached: true })),
    lost: dead.map(({ name }) => ({ ...loss, node: name, service: `${name}-service`, hasDied: true })),
  }
  const probes = nodes.map(({ condition, isSeed }, at): Probe => {
    const own = members[at] as Member
    const probe: Probe = {
      address: own.address,
      seed: isSeed ? own.address : undefined,
      listed: isSeed ? undefined : own,
      error: undefined,
      own,
      members,
      udp: true,
      withoutUdp: [],
      udpSources: undefined,
      stats: STATS,
      statsAt: STATS.at,
      report: REPORT,
      ...CONDITIONS[condition][0],
    }
    return probe.report !== undefined && 'deaths' in probe.report
      ? { ...probe, report: { ...probe.report, ...history } }
      : probe
  })
  const instances: Instance[] = nodes.flatMap(({ name, state }) =>
    state === 'dead' ? [] : instanceAt(name, `${name}-service`),
  )
  return diagnose(probes, 'shop', instances)
}

async function forAll(
  conditions: readonly Condition[],
  check: (nodes: readonly Node[], findings: readonly Finding[]) => void,
): Promise<void> {
  await fc.assert(
    fc.property(clusters(conditions), (nodes) => check(nodes, findingsOf(nodes))),
    { numRuns: 150, seed: 1 },
  )
}

const ALL = Object.keys(CONDITIONS) as Condition[]
const GENERAL_CLAIM = /\b(every|all|no) (live |other )?(nodes?|process|event loop|clocks)\b(?! reported)/

it('makes no claim about all nodes without excepting each node for which the claim is false or unknown', async () => {
  await forAll(ALL, (nodes, findings) => {
    const claims = findings.filter(({ ok, text }) => ok && GENERAL_CLAIM.test(text))
    for (const node of nodes) {
      const doubtful: readonly Check[] = CONDITIONS[node.condition][1]
      const exception = node.state === 'dead' && !isRunning(node) ? /(live|other) node/ : `'${node.name}'`
      for (const { text } of claims.filter(({ check }) => doubtful.includes(check))) expect(text).toMatch(exception)
    }
  })
})

it('marks neither calls, event loops nor services as ok while a live member does not answer', async () => {
  await forAll(ALL, (nodes, findings) => {
    if (nodes.every((node) => answers(node) || node.state === 'dead')) return
    const plainOk = findings.filter(({ ok, remark, text }) => ok && !remark && !text.startsWith('not checked'))
    expect(plainOk.filter(({ check }) => ['addresses', 'calls', 'loops', 'services'].includes(check))).toEqual([])
  })
})

it('does not say that a process has died if it is evidently running, even if it is a seed', async () => {
  await forAll(ALL, (nodes, findings) => {
    const deaths = findings.filter(({ text }) => /\b(died|dead since)\b/.test(text) && !GENERAL_CLAIM.test(text))
    for (const { name } of nodes.filter(isRunning))
      for (const { text } of deaths) expect(text).not.toContain(`'${name}'`)
  })
})

it('does not deny deaths that it reports or cannot check', async () => {
  await forAll(ALL, (_nodes, findings) => {
    const denials = findings.filter(({ check, text }) => check === 'deaths' && GENERAL_CLAIM.test(text))
    if (findings.some(({ text }) => /' (has just )?died|deaths .* cannot be checked/.test(text)))
      expect(denials).toEqual([])
  })
})

it('does not ask for a client certificate if only the certificates of the nodes have expired', async () => {
  await forAll(['certificateExpired'], (_nodes, findings) => {
    expect(findings.filter(({ text }) => /--cert|certificate that the nodes accept/.test(text))).toEqual([])
    expect(findings).toContainEqual(expect.objectContaining({ check: 'certificates', ok: false }))
  })
})

it('vouches for all nodes of a healthy cluster without exceptions, however they are spread over zones', async () => {
  await forAll(['healthy'], (_nodes, findings) => {
    expect(findings.filter(({ ok, text }) => !ok || /'n\d'.*other node/.test(text))).toEqual([])
    const vouched = findings.filter(({ text }) => GENERAL_CLAIM.test(text)).map(({ check }) => check)
    expect(vouched.sort()).toEqual([...NEED_GOSSIP].sort())
  })
})
