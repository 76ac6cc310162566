/**
 * Verification in whole clusters: how nodes interpret the TCP behaviour of kernels, firewalls and proxies when they
 * decide whether a member is dead.
 */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import type { Gate } from '../../../harness/sim/virtual-network.ts'
import { encodeMessage } from '../../../src/membership/wire/encode.ts'
import { cases, itInFullSuite, seeds } from '../../support/suite-size.ts'

const SEEDS = seeds(5)
const SETTLED_MS = 15_000
const HOUR_MS = 3_600_000
const VICTIM = 5

interface Scene {
  readonly cluster: Cluster
  /** Counts the other nodes that see the victim in one of these states. */
  readonly seen: (...states: readonly string[]) => number
  /** Each time that a running process was declared dead. */
  readonly declaredDead: string[]
  readonly isKnown: (state: string) => boolean
}

function scene(seed: number, lossRate: number = 0, nodes: number = 12, victim: number = VICTIM): Scene {
  const cluster = new Cluster({ nodes, seed })
  cluster.startAll(500)
  cluster.run(SETTLED_MS)
  cluster.network.conditions.lossRate = lossRate
  const declaredDead: string[] = []
  cluster.watch((seen) => {
    if (seen.type === 'member' && seen.event === 'dead' && running().includes(seen.boot))
      declaredDead.push(`${seen.observer} declared dead ${seen.member} at ${Math.round(seen.at)}`)
  })
  const running = (): string[] => cluster.running().map((index) => cluster.node(index).boot)
  const name = cluster.nameOf(victim)
  const others = (): number[] => cluster.running().filter((index) => index !== victim)
  const seen = (...states: readonly string[]): number =>
    others().filter((index) => states.includes(cluster.node(index).stateOf(name) ?? '')).length
  return { cluster, declaredDead, seen, isKnown: (state) => seen(state) === others().length }
}

it('every node declares an exited process dead within 100 ms, even if no node had called it', () => {
  for (const seed of SEEDS) {
    const { cluster, isKnown } = scene(seed)
    cluster.crash(VICTIM, false)
    expect(
      cluster.runUntil(() => isKnown('dead'), 100, 1),
      `seed ${seed}`,
    ).toBeDefined()
  }
})

it.each(cases([2, 5], [20]))(
  'one of %i processes that exits soon after its start is declared dead everywhere within 100 ms',
  (nodes) => {
    for (const ageMs of [20, 100, 500, 1_000, 2_000])
      for (const seed of SEEDS) {
        const cluster = new Cluster({ nodes, seed })
        cluster.startAll(1_000)
        const victim = 1 + (seed % (nodes - 1))
        cluster.runUntil(() => cluster.isRunning(victim), 1_000, 1)
        cluster.run(ageMs)
        const name = cluster.nameOf(victim)
        const believes = (index: number): boolean =>
          ['alive', 'suspect'].includes(cluster.node(index).stateOf(name) ?? '')
        expect(cluster.running().some((index) => index !== victim && believes(index))).toBe(true)
        cluster.crash(victim, false)
        cluster.run(100)
        for (let ms = 0; ms < 3_000; ms += 50) {
          expect(cluster.running().filter(believes), `seed ${seed}, ${ageMs} ms old, after ${100 + ms} ms`).toEqual([])
          cluster.run(50)
        }
      }
  },
)

it.each(cases([5], [20]))(
  'one of %i processes that exits on a busy machine is declared dead everywhere within 700 ms',
  (nodes) => {
    for (const seed of SEEDS) {
      const cluster = new Cluster({ nodes, seed, prices: { cores: 2, messageMs: 0.1, kilobyteMs: 0.25, bootMs: 100 } })
      cluster.startAll(100)
      const victim = 1 + (seed % (nodes - 1))
      const hasJoined = (): boolean => cluster.isRunning(victim) && cluster.node(victim).hasJoined
      expect(cluster.runUntil(hasJoined, 5_000, 1)).toBeDefined()
      const name = cluster.nameOf(victim)
      expect(cluster.node(0).stateOf(name)).toBe('alive')
      cluster.crash(victim, false)
      cluster.run(700)
      const states = new Set(cluster.running().map((index) => cluster.node(index).stateOf(name) ?? 'dead')) // A node may never have learned of the victim.
      expect([...states], `seed ${seed}`).toEqual(['dead'])
    }
  },
)

it('a CPU-bound process is not declared dead when its connections are reset and refused for half a second', () => {
  for (const nodes of [2, 5, 12])
    for (const seed of SEEDS) {
      const victim = Math.min(VICTIM, nodes - 1)
      const { cluster, declaredDead } = scene(seed, 0, nodes, victim)
      cluster.stall(victim, 400 + 500 * seed)
      cluster.run(20)
      const end = cluster.gate(victim, 'firewall')
      cluster.run(600)
      end()
      cluster.run(5_000)
      expect(declaredDead, `seed ${seed}, ${nodes} nodes`).toEqual([])
    }
})

it('a lost host is declared dead everywhere within 7.5 s, with up to 25 % packet loss', () => {
  for (const lossRate of [0, 0.25])
    for (const seed of SEEDS) {
      const { cluster, isKnown } = scene(seed, lossRate)
      cluster.crash(VICTIM, true)
      expect(
        cluster.runUntil(() => isKnown('dead'), 7_500),
        `seed ${seed}`,
      ).toBeDefined()
    }
})

it('a process that stalls for 25 s is suspected within 3 s, is never declared dead, and is alive again within 200 ms', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead, isKnown } = scene(seed)
    cluster.stall(VICTIM, 25_000)
    expect(
      cluster.runUntil(() => isKnown('suspect'), 3_000),
      `seed ${seed}`,
    ).toBeDefined()
    cluster.run(25_000 - (cluster.now - SETTLED_MS))
    expect(
      cluster.runUntil(() => isKnown('alive'), 200),
      `seed ${seed}`,
    ).toBeDefined()
    expect(declaredDead).toEqual([])
  }
})

it.each<Gate>(['firewall', 'full', 'proxy'])(
  'a process that answers over UDP is not declared dead when its TCP port is behind the obstacle "%s"',
  (gate) => {
    for (const seed of SEEDS) {
      const { cluster, declaredDead } = scene(seed, 0.05)
      const end = cluster.gate(VICTIM, gate)
      cluster.run(60_000)
      end()
      cluster.run(5_000)
      expect(declaredDead, `seed ${seed}`).toEqual([])
    }
  },
)

it('a stalled process is not declared dead when its accept backlog fills up', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead } = scene(seed)
    cluster.stall(VICTIM, 25_000)
    cluster.run(5_000)
    cluster.gate(VICTIM, 'full')
    cluster.run(19_000)
    expect(declaredDead, `seed ${seed}`).toEqual([])
  }
})

it.each<[Gate, number]>([
  ['proxy', 12],
  ['patient-proxy', 12],
  ['patient-proxy', 2],
  ['silent-proxy', 6],
])(
  'a %s that accepts connections for an exited process delays its death by only seconds, among %i nodes',
  (gate, nodes) => {
    for (const seed of SEEDS) {
      const victim = Math.min(VICTIM, nodes - 1)
      const { cluster, isKnown } = scene(seed, 0, nodes, victim)
      cluster.gate(victim, gate)
      cluster.crash(victim, false)
      expect(
        cluster.runUntil(() => isKnown('dead'), 7_500),
        `seed ${seed}`,
      ).toBeDefined()
    }
  },
)

it('a process that is restarted within 50 ms is known with its new boot ID within a second and stays alive', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead, isKnown } = scene(seed)
    cluster.crash(VICTIM, false)
    cluster.run(50)
    cluster.start(VICTIM)
    const { boot } = cluster.node(VICTIM)
    const knows = (index: number): boolean => cluster.node(index).seesAlive(cluster.nameOf(VICTIM), boot)
    expect(
      cluster.runUntil(() => cluster.running().every(knows), 1_000),
      `seed ${seed}`,
    ).toBeDefined()
    cluster.run(30_000)
    expect(isKnown('alive')).toBe(true)
    expect(declaredDead, `seed ${seed}`).toEqual([])
  }
})

it('no node declares a member dead whose port is closed for 20 ms during a quick restart', () => {
  for (const seed of SEEDS) {
    const { cluster } = scene(seed)
    const deaths: string[] = []
    cluster.watch((seen) => {
      if (seen.type === 'member' && seen.event === 'dead') deaths.push(`${seen.observer} declared dead ${seen.member}`)
    })
    cluster.crash(VICTIM, false)
    cluster.run(20)
    cluster.start(VICTIM)
    cluster.run(10_000)
    expect(deaths, `seed ${seed}`).toEqual([])
  }
})

it('a faulty host that can reach only one member gets no healthy member declared dead', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead } = scene(seed)
    const ends = cluster
      .running()
      .filter((index) => index !== VICTIM && index !== 7)
      .flatMap((index) => [cluster.cutLink(VICTIM, index), cluster.cutLink(index, VICTIM)])
    cluster.run(60_000)
    for (const end of ends) end()
    cluster.run(5_000)
    const sick = cluster.nameOf(VICTIM)
    expect(
      declaredDead.filter((one) => !one.includes(`declared dead ${sick}`) && !one.startsWith(sick)),
      `seed ${seed}`,
    ).toEqual([])
  }
})

it('nodes that have no free file descriptors for verification do not declare a stalled process dead', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead } = scene(seed)
    for (const index of cluster.running()) if (index !== VICTIM) cluster.exhaust(index)
    cluster.stall(VICTIM, 25_000)
    cluster.run(30_000)
    expect(declaredDead, `seed ${seed}`).toEqual([])
  }
})

// With the seeds 11, 29 and 37, some nodes receive the death while they still have a recent message from the victim,
// and cannot verify it.
it('a lost host is declared dead everywhere in time, even if half of the nodes have no free file descriptor', () => {
  for (const seed of cases([11], [...SEEDS, 29, 37])) {
    const { cluster, isKnown } = scene(seed)
    for (const index of cluster.running()) if (index % 2 === 0) cluster.exhaust(index)
    cluster.crash(VICTIM, true)
    expect(
      cluster.runUntil(() => isKnown('dead'), 7_500),
      `seed ${seed}`,
    ).toBeDefined()
  }
})

it('nodes without free file descriptors accept the verdict of others that a process has exited', () => {
  for (const seed of SEEDS) {
    const { cluster, isKnown } = scene(seed)
    for (const index of cluster.running()) if (index % 2 === 0) cluster.exhaust(index)
    cluster.crash(VICTIM, false)
    expect(
      cluster.runUntil(() => isKnown('dead'), 2_000),
      `seed ${seed}`,
    ).toBeDefined()
  }
})

itInFullSuite(
  'verification by 100 nodes neither fills the accept backlog of a stalled process nor declares it dead',
  () => {
    const { cluster, declaredDead } = scene(1, 0, 100)
    cluster.stall(VICTIM, 29_000)
    cluster.run(28_900)
    expect(cluster.node(VICTIM).backlog).toBeGreaterThan(0)
    expect(cluster.node(VICTIM).backlog).toBeLessThan(511)
    cluster.run(5_000)
    expect(declaredDead).toEqual([])
  },
)

it('no member is declared dead when all processes stall repeatedly, as on an overloaded machine', () => {
  for (const seed of SEEDS) {
    const { cluster, declaredDead } = scene(seed)
    const stumble = (index: number): void => {
      cluster.stall(index, 100 + 1_900 * cluster.random())
      cluster.clock.after(2_500 * cluster.random() + 100, () => stumble(index))
    }
    for (const index of cluster.running()) stumble(index)
    cluster.run(60_000)
    expect(declaredDead, `seed ${seed}`).toEqual([])
  }
})

it.each(['clock-jumps', 'clock-stands'] as const)(
  'no member is declared dead when the laptop that runs the cluster sleeps for an hour (%s)',
  (kind) => {
    for (const seed of SEEDS) {
      const { cluster, declaredDead, isKnown } = scene(seed)
      for (const index of cluster.running()) cluster.sleep(index, HOUR_MS + 500 * cluster.random(), kind)
      cluster.run(HOUR_MS + 30_000)
      expect(declaredDead, `seed ${seed}`).toEqual([])
      expect(isKnown('alive'), `seed ${seed}`).toBe(true)
    }
  },
)

describe('in a cluster of two, where no third node can confirm a suspicion,', () => {
  const pair = (seed: number): { cluster: Cluster; state: () => string | undefined; deaths: () => number } => {
    const cluster = new Cluster({ nodes: 2, seed })
    cluster.startAll(500)
    cluster.run(SETTLED_MS)
    let deaths = 0
    cluster.watch((seen) => {
      if (seen.type === 'member' && seen.event === 'dead') deaths++
    })
    return { cluster, state: () => cluster.node(0).stateOf(cluster.nameOf(1)), deaths: () => deaths }
  }

  it('an exited process is declared dead within 100 ms', () => {
    for (const seed of SEEDS) {
      const { cluster, state } = pair(seed)
      cluster.crash(1, false)
      expect(
        cluster.runUntil(() => state() === 'dead', 100, 1),
        `seed ${seed}`,
      ).toBeDefined()
    }
  })

  it('a process that stalls for 25 s is not declared dead', () => {
    for (const seed of SEEDS) {
      const { cluster, state, deaths } = pair(seed)
      cluster.stall(1, 25_000)
      cluster.run(24_900)
      expect(state(), `seed ${seed}`).toBe('suspect')
      cluster.run(300)
      expect([state(), deaths()], `seed ${seed}`).toEqual(['alive', 0])
    }
  })

  it('neither node is declared dead after a partition of 4 s, and both recover within 5 s from one of a minute', () => {
    for (const seed of SEEDS) {
      const { cluster, state, deaths } = pair(seed)
      const end = cluster.partition([1])
      cluster.run(4_000)
      expect(deaths(), `seed ${seed}`).toBe(0)
      cluster.run(56_000)
      expect(state(), `seed ${seed}`).toBe('dead')
      end()
      const isBack = (): boolean => state() === 'alive' && cluster.node(1).seesAlive(cluster.nameOf(0))
      expect(cluster.runUntil(isBack, 5_000), `seed ${seed}`).toBeDefined()
    }
  })
})

it('a forged dead message is accepted by some nodes for only milliseconds, until the victim refutes it', () => {
  const spans: number[] = []
  for (const seed of seeds(5, 5)) {
    const { cluster, declaredDead, isKnown } = scene(seed)
    const node = cluster.nameOf(VICTIM)
    const { incarnation = 0 } =
      cluster
        .node(0)
        .members()
        .find(({ name }) => name === node) ?? {}
    const since = new Map<string, number>()
    cluster.watch((seen) => {
      if (seen.type !== 'member' || seen.member !== node) return
      if (seen.event === 'dead') since.set(seen.observer, seen.at)
      else if (seen.event === 'join') spans.push(seen.at - (since.get(seen.observer) ?? 0))
    })
    cluster.inject(seed % VICTIM, encodeMessage({ type: 'dead', node, incarnation, from: cluster.nameOf(7) }))
    cluster.run(100)
    expect(isKnown('alive'), `seed ${seed}`).toBe(true)
    expect(declaredDead.length, `seed ${seed}`).toBeLessThan(9) // The monitors of the victim reject the message.
  }
  expect(spans.length).toBeGreaterThan(0)
  expect(Math.max(...spans)).toBeLessThan(20)
})
