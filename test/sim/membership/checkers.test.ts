import { describe, expect, it } from 'vitest'
import type { Checker } from '../../../harness/sim/findings.ts'
import { MemberObserver } from '../../../harness/sim/member-observer.ts'
import type { ClusterSnapshot, NodeSnapshot, NodeStats, Observation } from '../../../harness/sim/observation.ts'
import { addCounts, emptyCounts, missingClasses } from '../../../harness/sim/tally.ts'
import { TRANSITIONS, transitionsLegal } from '../../../harness/sim/transitions.ts'
import { PROFILES } from '../../../src/membership/core/config.ts'
import {
  closedNodesSendNothing,
  deadStayDead,
  incarnationsIncrease,
  leavesAreNotDeaths,
  localNodeStaysAlive,
  nobodySuspected,
  noFalseDeaths,
  oneIdentityPerIncarnation,
  packetsFit,
  tablesBounded,
} from './checkers.ts'
import { crashesDetected, detectionBoundMs } from './detection.ts'
import { nothingDropped, nothingPending, registryAgrees, viewsAgree } from './snapshot-checkers.ts'

type Seen = Observation & { readonly type: 'member' }

/** Returns an observation in which `a` sees `b` alive, with boot ID b1 and incarnation 5, unless overridden. */
function seen(fields: Partial<Seen> = {}): Seen {
  return {
    type: 'member',
    at: 0,
    observer: 'a',
    observerLife: 1,
    observerBoot: 'a1',
    event: 'join',
    member: 'b',
    boot: 'b1',
    state: 'alive',
    incarnation: 5,
    identity: 'b x',
    ...fields,
  }
}

function own(incarnation: number, fields: Partial<Observation & { type: 'own' }> = {}): Observation {
  return { type: 'own', at: 0, node: 'b', boot: 'b1', life: 1, incarnation, state: 'alive', identity: 'b x', ...fields }
}

const crashed: Observation = { type: 'crash', at: 1, node: 'b', boot: 'b1', life: 1 }
const left: Observation = { type: 'leave', at: 1, node: 'b', boot: 'b1' }
const boot = (node: string): Observation => ({ type: 'boot', at: 0, node, boot: `${node}1`, life: 1 })

function judge(checker: Checker, history: readonly Observation[]): readonly string[] {
  for (const observation of history) checker.observe(observation)
  return checker.violations
}

function stats(fields: Partial<NodeStats['swim']> = {}, rest: Partial<NodeStats> = {}): NodeStats {
  const swim = {
    healthScore: 0,
    live: 2,
    suspicions: 0,
    queued: { rumours: 0, userMessages: 0, dropped: 0 },
    drops: {},
  }
  return { swim: { ...swim, ...fields } as NodeStats['swim'], members: 2, registryDrops: 0, ...rest }
}

function node(name: string, fields: Partial<NodeSnapshot> = {}): NodeSnapshot {
  return {
    name,
    boot: `${name}1`,
    phase: 'running',
    provided: [],
    members: [alive('a'), alive('b')],
    services: new Map(),
    stats: stats(),
    ...fields,
  }
}

function alive(name: string): NodeSnapshot['members'][number] {
  return { name, boot: `${name}1`, state: 'alive', incarnation: 5 }
}

const snapshot = (...nodes: NodeSnapshot[]): ClusterSnapshot => ({ at: 0, nodes })

describe('the checkers of observations report violations and accept a correct run', () => {
  it('an incarnation that goes down in one view is a violation', () => {
    expect(judge(incarnationsIncrease(), [own(5), seen(), own(6), seen({ incarnation: 6 })])).toEqual([])
    expect(judge(incarnationsIncrease(), [own(6), seen({ incarnation: 6 }), seen({ incarnation: 5 })])).toHaveLength(1)
  })

  it('an incarnation that its owner never issued is a violation, and so is an owner that goes back', () => {
    expect(judge(incarnationsIncrease(), [own(5), seen({ incarnation: 6 })])).toHaveLength(1)
    expect(judge(incarnationsIncrease(), [own(5), own(4)])).toHaveLength(1)
  })

  it('with forged packets any node may raise an incarnation, but it still never decreases', () => {
    const rise = () => incarnationsIncrease({ byOwnerAlone: false })
    expect(judge(rise(), [own(5), seen({ incarnation: 9 })])).toEqual([])
    expect(judge(rise(), [own(5), seen({ incarnation: 9 }), seen({ incarnation: 8 })])).toHaveLength(1)
  })

  it('an incarnation may start again after the member was reaped or the observer restarted', () => {
    const reaped = seen({ event: 'reap', state: 'dead', incarnation: 6 })
    expect(judge(incarnationsIncrease(), [own(6), seen({ incarnation: 6 }), reaped, seen({ incarnation: 5 })])).toEqual(
      [],
    )
    expect(judge(incarnationsIncrease(), [own(6), seen({ incarnation: 6 }), seen({ observerLife: 2 })])).toEqual([])
  })

  it('two identities of one incarnation are a violation, and so is one that its owner never issued', () => {
    const moved = { identity: 'c x' }
    expect(
      judge(oneIdentityPerIncarnation(), [own(5), seen(), own(6, moved), seen({ incarnation: 6, ...moved })]),
    ).toEqual([])
    expect(judge(oneIdentityPerIncarnation(), [own(5), own(5, moved)])).toHaveLength(1)
    expect(judge(oneIdentityPerIncarnation(), [own(5), seen(moved)])).toHaveLength(1)
    expect(judge(oneIdentityPerIncarnation(), [own(5), own(6, moved), seen({ incarnation: 6 })])).toHaveLength(1)
  })

  it('two processes started within one second may share an incarnation, and a suspect message carries no identity', () => {
    const second = own(5, { life: 2, boot: 'b2', identity: 'b y' })
    expect(judge(oneIdentityPerIncarnation(), [own(5), second, seen(), seen({ identity: 'b y' })])).toEqual([])
    expect(
      judge(oneIdentityPerIncarnation(), [own(5), seen({ event: 'suspect', state: 'suspect', incarnation: 6 })]),
    ).toEqual([])
  })

  it('a packet from a crashed or closed node is a violation, but one from its next process is not', () => {
    const packet = (life: number): Observation => ({ type: 'packet', at: 2, node: 'b', life, bytes: 9 })
    const gone: Observation = { type: 'gone', at: 1, node: 'b', boot: 'b1', life: 1 }
    expect(judge(closedNodesSendNothing(), [packet(1), left, packet(1), gone, packet(2)])).toEqual([])
    expect(judge(closedNodesSendNothing(), [gone, packet(1)])).toHaveLength(1)
    expect(judge(closedNodesSendNothing(), [crashed, packet(1)])).toHaveLength(1)
  })

  it('a dead process that returns with its last incarnation is a violation, but a refutation is not', () => {
    const dead = seen({ event: 'dead', state: 'dead' })
    expect(judge(deadStayDead(), [own(5), dead, own(6), seen({ incarnation: 6 })])).toEqual([])
    expect(judge(deadStayDead(), [own(5), dead, seen()])).toHaveLength(1)
    expect(judge(deadStayDead(), [own(5), crashed, dead, seen({ incarnation: 6 })])).toHaveLength(1)
  })

  it('a dead member may return with a new boot ID', () => {
    const dead = seen({ event: 'dead', state: 'dead' })
    expect(judge(deadStayDead(), [own(5), crashed, dead, seen({ boot: 'b2', incarnation: 6 })])).toEqual([])
  })

  it('a node that lists itself as dead or suspect without leaving is a violation', () => {
    expect(judge(localNodeStaysAlive(), [left, own(5, { state: 'left' })])).toEqual([])
    expect(judge(localNodeStaysAlive(), [own(5, { state: 'dead' })])).toHaveLength(1)
    expect(judge(localNodeStaysAlive(), [seen({ observer: 'b', observerBoot: 'b1', state: 'suspect' })])).toHaveLength(
      1,
    )
  })

  it('a node that lists itself with another boot ID is a violation', () => {
    expect(judge(localNodeStaysAlive(), [seen({ observer: 'b', observerBoot: 'b2' })])).toHaveLength(1)
  })

  it('a packet one byte above the budget is a violation', () => {
    const packet = (bytes: number): Observation => ({ type: 'packet', at: 0, node: 'a', life: 1, bytes })
    expect(judge(packetsFit(1_400), [packet(1_400)])).toEqual([])
    expect(judge(packetsFit(1_400), [packet(1_401)])).toHaveLength(1)
  })

  it('a table or a queue that outgrows the cluster is a violation', () => {
    const of = (one: NodeStats): Observation => ({ type: 'stats', at: 0, node: 'a', stats: one })
    const bounds = { members: 3, queued: 8 }
    const queued = (rumours: number, userMessages: number) => stats({ queued: { rumours, userMessages, dropped: 0 } })
    expect(judge(tablesBounded(bounds), [of(queued(8, 8)), of(stats({}, { members: 3 }))])).toEqual([])
    expect(judge(tablesBounded(bounds), [of(stats({}, { members: 4 }))])).toHaveLength(1)
    expect(judge(tablesBounded(bounds), [of(stats({ suspicions: 4 }))])).toHaveLength(1)
    expect(judge(tablesBounded(bounds), [of(queued(9, 0)), of(queued(0, 9))])).toHaveLength(2)
  })

  it('any suspicion or death in a calm network is a violation', () => {
    expect(judge(nobodySuspected(), [seen(), seen({ event: 'leave', state: 'left' })])).toEqual([])
    expect(judge(nobodySuspected(), [seen({ event: 'suspect' }), seen({ event: 'dead' })])).toHaveLength(2)
  })

  it('declaring a running process dead is a violation, even if the checker did not see it start', () => {
    const dead = seen({ event: 'dead', state: 'dead' })
    expect(judge(noFalseDeaths(), [crashed, dead])).toEqual([])
    expect(judge(noFalseDeaths(), [dead])).toHaveLength(1)
    expect(judge(noFalseDeaths(), [crashed, boot('b'), { ...dead, boot: 'b2' }])).toHaveLength(1)
  })

  it('a leave that is taken for a death is a violation', () => {
    expect(judge(leavesAreNotDeaths(), [left, seen({ event: 'leave', state: 'left' })])).toEqual([])
    expect(judge(leavesAreNotDeaths(), [left, seen({ event: 'dead', state: 'dead' })])).toHaveLength(1)
  })

  it('a crash that one node notices too late, or never, is a violation', () => {
    const start = [boot('a'), boot('b'), boot('c')]
    const death = (observer: string, at: number): Observation => seen({ observer, at, event: 'dead', state: 'dead' })
    const later = (at: number): Observation => ({ ...boot('z'), at })
    const inTime = crashesDetected(100)
    expect(judge(inTime, [...start, crashed, death('a', 50), death('c', 90), later(200)])).toEqual([])
    expect(inTime.detectionTimesMs).toEqual([89])
    expect(judge(crashesDetected(100), [...start, crashed, death('a', 50), death('c', 150)])).toHaveLength(1)
    expect(judge(crashesDetected(100), [...start, crashed, death('a', 50), later(200)])).toHaveLength(1)
  })

  it('a node that exits before the detection bound need not detect a crash', () => {
    const others: Observation[] = [
      { type: 'crash', at: 2, node: 'c', boot: 'c1', life: 1 },
      { ...boot('z'), at: 90 },
    ]
    const history = [boot('b'), boot('c'), crashed, ...others, { ...boot('y'), at: 200 }]
    expect(judge(crashesDetected(100), history)).toEqual([])
  })
})

describe('the table of transitions', () => {
  /** The observations that bring `b` into each state in the member list of `a`, at incarnation 5. */
  const upTo: Readonly<Record<'unknown' | Seen['state'], readonly Observation[]>> = {
    unknown: [],
    alive: [seen()],
    suspect: [seen(), seen({ event: 'suspect', state: 'suspect' })],
    dead: [seen(), seen({ event: 'dead', state: 'dead' })],
    left: [seen(), seen({ event: 'leave', state: 'left' })],
  }
  const into = (from: string, event: Seen['event'], incarnation: number): Seen => {
    const state =
      { suspect: 'suspect', dead: 'dead', leave: 'left', raise: from, reap: from }[event as string] ?? 'alive'
    return seen({ event, state: state as Seen['state'], incarnation })
  }
  const offences = (from: string, event: Seen['event'], incarnation: number): number =>
    judge(transitionsLegal(), [...upTo[from as keyof typeof upTo], into(from, event, incarnation)]).length
  const EVENTS = ['join', 'alive', 'update', 'raise', 'suspect', 'dead', 'leave', 'reap'] as const

  it('permits each transition of the protocol at the incarnation that it requires', () => {
    for (const name of TRANSITIONS) {
      const [from = '', event = ''] = name.split(' ')
      const [atSame, above] = [5, 6].map((incarnation) => offences(from, event as Seen['event'], incarnation))
      expect(`${name} ${event === 'reap' ? atSame : above}`).toBe(`${name} 0`)
    }
  })

  it('forbids every other event in every state', () => {
    for (const from of Object.keys(upTo)) {
      for (const event of EVENTS) {
        if (TRANSITIONS.includes(`${from} ${event}` as (typeof TRANSITIONS)[number])) continue
        expect(`${from} ${event} ${offences(from, event, 6)}`).toBe(`${from} ${event} 1`)
      }
    }
  })

  it.each([
    ['alive', 'raise'],
    ['alive', 'update'],
    ['suspect', 'alive'],
    ['suspect', 'raise'],
    ['dead', 'join'],
    ['left', 'join'],
    ['dead', 'raise'],
    ['left', 'raise'],
  ] as const)('forbids %s -> %s at the incarnation that is held', (from, event) => {
    expect(offences(from, event, 5)).toBe(1)
    expect(offences(from, event, 6)).toBe(0)
  })

  it.each(['suspect', 'dead', 'leave'] as const)('permits %s at the current incarnation, but not below it', (event) => {
    expect(offences('alive', event, 5)).toBe(0)
    expect(offences('alive', event, 4)).toBe(1)
  })

  it('treats the metadata change that comes with a refutation as part of it, and counts the transitions', () => {
    const checker = transitionsLegal()
    const refuted = [...upTo.suspect, seen({ event: 'alive', incarnation: 6 })]
    expect(judge(checker, [...refuted, seen({ event: 'update', incarnation: 6 })])).toEqual([])
    expect(checker.counts).toEqual({ 'unknown join': 1, 'alive suspect': 1, 'suspect alive': 1 })
  })

  it('lets a memberlist node restart its incarnation at a new address, but not a shoal node', () => {
    const begun = seen({ incarnation: 1, boot: '' })
    expect(judge(transitionsLegal(), [...upTo.left, begun])).toEqual([])
    expect(judge(incarnationsIncrease({ byOwnerAlone: false }), [...upTo.left, begun])).toEqual([])
    expect(judge(transitionsLegal(), [...upTo.left, seen({ incarnation: 1 })])).toHaveLength(1)
  })

  it('starts with an empty member list when the observer restarts', () => {
    const again = seen({ observerLife: 2 })
    expect(judge(transitionsLegal(), [...upTo.dead, again])).toEqual([])
  })
})

describe('the checkers of snapshots report violations and accept a converged cluster', () => {
  const view = (state: 'alive' | 'suspect' | 'dead' | 'left', fields: object = {}) => [
    alive('a'),
    { ...alive('b'), state, ...fields },
  ]

  it('a running member must be alive, under its latest boot, in every view', () => {
    expect(viewsAgree(snapshot(node('a'), node('b')))).toEqual([])
    for (const members of [view('suspect'), view('dead'), view('left'), view('alive', { boot: 'b0' }), [alive('a')]])
      expect(viewsAgree(snapshot(node('a', { members }), node('b')))).toHaveLength(1)
  })

  it('a crashed member must be dead or forgotten', () => {
    const gone = node('b', { phase: 'crashed', members: [] })
    for (const members of [view('dead'), [alive('a')]])
      expect(viewsAgree(snapshot(node('a', { members }), gone))).toEqual([])
    for (const members of [view('alive'), view('suspect')])
      expect(viewsAgree(snapshot(node('a', { members }), gone))).toHaveLength(1)
  })

  it('a member that left must be left, and dead only where leaves may be missed', () => {
    const gone = node('b', { phase: 'left', members: [] })
    expect(viewsAgree(snapshot(node('a', { members: view('left') }), gone))).toEqual([])
    expect(viewsAgree(snapshot(node('a', { members: view('alive') }), gone), false)).toHaveLength(1)
    expect(viewsAgree(snapshot(node('a', { members: view('dead') }), gone))).toHaveLength(1)
    expect(viewsAgree(snapshot(node('a', { members: view('dead') }), gone), false)).toEqual([])
  })

  it('a service that is missing, and one that outlived its node, are violations', () => {
    const lists = (...names: string[]) => ({ services: new Map([['users', names]]) })
    const owner = node('b', { provided: ['users'], ...lists('b') })
    expect(registryAgrees(snapshot(node('a', lists('b')), owner))).toEqual([])
    expect(registryAgrees(snapshot(node('a'), owner))).toHaveLength(1)
    expect(registryAgrees(snapshot(node('a', lists('b', 'c')), owner))).toHaveLength(1)
    expect(registryAgrees(snapshot(node('a', lists('b')), { ...owner, phase: 'crashed' }))).toHaveLength(1)
  })

  it('a dropped message from another shoal node is a violation', () => {
    const with_ = (one: NodeStats) => nothingDropped(snapshot(node('a', { stats: one })))
    expect(with_(stats({ drops: { malformed: 0 } }))).toEqual([])
    expect(with_(stats({ drops: { malformed: 1 } }))).toHaveLength(1)
    const moved = snapshot(node('a', { stats: stats({ drops: { 'address-conflict': 1, malformed: 1 } }) }))
    expect(nothingDropped(moved, ['address-conflict'])).toHaveLength(1)
    expect(with_(stats({}, { registryDrops: 1 }))).toHaveLength(1)
    expect(with_(stats({ queued: { rumours: 0, userMessages: 0, dropped: 1 } }))).toHaveLength(1)
  })

  it('a suspicion or a broadcast that never ends is a violation', () => {
    const with_ = (one: NodeStats) => nothingPending(snapshot(node('a', { stats: one })))
    expect(with_(stats())).toEqual([])
    expect(with_(stats({ suspicions: 1 }))).toHaveLength(1)
    expect(with_(stats({ queued: { rumours: 1, userMessages: 0, dropped: 0 } }))).toHaveLength(1)
  })
})

it('a member that one input both raises and reaps is observed as raised first', () => {
  const told: string[] = []
  const watch = new MemberObserver({
    name: 'a',
    life: 1,
    everyChange: true,
    boot: () => 'a1',
    now: () => 0,
    observe: (seen) => told.push(seen.type === 'member' ? `${seen.event} ${seen.incarnation}` : seen.type),
  })
  const since = { meta: new Uint8Array(0), tags: {}, rpcAddress: undefined, rtt: undefined, since: 0 }
  const dead = { name: 'b', address: '10.0.0.2:7946', state: 'dead', udpReachable: undefined, ...since } as const
  watch.handleEvent({ type: 'dead', member: { ...dead, incarnation: 1 } })
  watch.handleEvent({ type: 'reap', member: { ...dead, incarnation: 2 } })
  expect(told).toEqual(['dead 1', 'raise 2', 'reap 2'])
})

describe('a sweep proves that it was not vacuous', () => {
  it('a required fault that never occurred is reported', () => {
    const counts = addCounts(emptyCounts(), { lost: 3, deaths: 1 })
    expect(missingClasses(counts, ['lost', 'deaths'])).toEqual([])
    expect(missingClasses(counts, ['lost', 'stalls'])).toEqual(['stalls'])
  })

  it('a transition that never occurred is reported', () => {
    const counts = addCounts(emptyCounts(), transitionsLegal().counts)
    expect(missingClasses(counts, TRANSITIONS)).toEqual([...TRANSITIONS])
  })

  it('the detection bound follows the suspicion formulas', () => {
    expect(detectionBoundMs(PROFILES.lan, 10)).toBe(14_000 + 1_000 + 24_000 + 2_000)
    expect(detectionBoundMs(PROFILES.lan, 3)).toBe(5_000 + 1_000 + PROFILES.lan.suspicionMult * 6_000 + 2_000)
  })
})
