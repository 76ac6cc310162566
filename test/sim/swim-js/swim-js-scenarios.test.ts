/**
 * Runs the same generated scenarios on swim-js and on `shoal/swim`, and compares what a program can observe after each
 * step. The comparison omits only differences that the migration guide lists. `swim-js-differences.test.ts` shows each.
 */
import { expect, it } from 'vitest'
import { randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import type { SwimMember } from '../../../src/swim/member-data.ts'
import { hostOf, type Library, type Outcome, type SwimProcess, SwimWorld } from '../../support/add-ons/swim-world.ts'
import { longerForRelease, seeds } from '../../support/suite-size.ts'

type Step = { readonly node: number } & (
  | { readonly do: 'create' | 'updateMeta'; readonly meta: unknown }
  | { readonly do: 'bootstrap' | 'join'; readonly hosts: string[] | null | undefined; readonly hasCallback: boolean }
  | { readonly do: 'leave' | 'crash' }
)

const ACTIONS = 12
const NODES_MAX = 5
const SETTLE_MS = 1_500
const UNUSED_HOST = hostOf(200)
const SEEDS = seeds(longerForRelease(20, 300), 2)

/** Between two actions, all running nodes form one cluster. */
function generate(seed: number): Step[] {
  const random = seededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T
  const take = (nodes: number[]): number => nodes.splice(randomInt(random, nodes.length), 1)[0] as number
  const steps: Step[] = []
  const running: number[] = []
  const gone: number[] = []
  const meta = (): unknown => pick([{ at: steps.length, tags: ['é', null] }, `text ${steps.length}`, [steps.length]])
  const call = (method: 'bootstrap' | 'join', node: number, hosts: string[] | null | undefined): void => {
    steps.push({ do: method, node, hosts, hasCallback: random() < 0.5 })
  }
  const reachable = (node: number, through: number = pick(running)): string[] =>
    shuffle([hostOf(through), ...[hostOf(node), UNUSED_HOST].filter(() => random() < 0.3)], random)
  const unreachable = (node: number): string[] | null | undefined =>
    pick([[], null, undefined, [UNUSED_HOST], [hostOf(node)], [hostOf(node), UNUSED_HOST]])

  const start = (): void => {
    const node = running.length + gone.length + 1
    steps.push({ do: 'create', node, meta: random() < 0.2 ? undefined : meta() })
    if (random() < 0.2) steps.push({ do: pick(['leave', 'updateMeta'] as const), node, meta: meta() })
    const startsAlone = running.length === 0 || random() < 0.4
    if (startsAlone) call('bootstrap', node, unreachable(node))
    if (running.length > 0) call(startsAlone ? 'join' : 'bootstrap', node, reachable(node))
    running.push(node)
  }
  const restart = (): void => {
    const node = take(gone)
    steps.push({ do: 'create', node, meta: meta() })
    // swim-js takes a node back only through a member that has seen it die, so the node joins the oldest member.
    call('bootstrap', node, reachable(node, running[0]))
    running.push(node)
  }
  const stop = (): void => {
    const node = take(running)
    steps.push({ do: pick(['leave', 'crash'] as const), node })
    gone.push(node)
  }
  const update = (): void => void steps.push({ do: 'updateMeta', node: pick(running), meta: meta() })
  const callAgain = (): void => {
    const node = pick(running)
    call(pick(['bootstrap', 'join'] as const), node, pick([reachable, unreachable])(node))
  }

  start()
  for (let count = 0; count < ACTIONS; count++) {
    const hasRoom = running.length < NODES_MAX
    pick([
      update,
      callAgain,
      ...(hasRoom ? [start, start] : []),
      ...(hasRoom && gone.length > 0 ? [restart, restart] : []),
      ...(running.length > 1 ? [stop, stop] : []),
    ])()
  }
  return steps
}

/** Returns what the nodes show after each step. */
async function run(library: Library, seed: number, steps: readonly Step[]): Promise<unknown[]> {
  const world = new SwimWorld(library, seed)
  const nodes = new Map<number, SwimProcess>()
  const observations: unknown[] = []
  for (const step of steps) {
    // `shoal/swim` always prefers the metadata of a restarted node to what other members remember.
    const options = library === 'swim-js' ? { preferCurrentMeta: true } : {}
    if (step.do === 'create') nodes.set(step.node, world.create(step.node, { ...options, local: { meta: step.meta } }))
    const node = nodes.get(step.node) as SwimProcess
    const outcomes = await perform(world, node, step)
    if (step.do === 'crash') nodes.delete(step.node)
    const started = [...nodes.values()].filter(({ swim }) => swim.state === 'started')
    const checksums = started.map(({ swim }) => String(swim.checksum()))
    observations.push({
      outcomes,
      // The values of the checksums differ, so this compares which nodes have equal checksums.
      checksums: checksums.map((checksum) => checksums.indexOf(checksum)),
      nodes: [...nodes.values()].map((each) => observe(each, step)),
    })
  }
  world.time.close()
  return observations
}

async function perform(world: SwimWorld, node: SwimProcess, step: Step): Promise<Outcome[]> {
  const { swim } = node
  const outcomes = await world.outcomes(
    (callback) => {
      if (step.do === 'updateMeta') swim.updateMeta(step.meta)
      else if (step.do === 'leave') swim.leave()
      else if (step.do === 'crash') world.crash(node)
      else if (step.do === 'bootstrap' || step.do === 'join') {
        if (!step.hasCallback) swim.on('ready', callback).on('error', callback)
        swim[step.do](step.hosts, step.hasCallback ? callback : undefined)
      }
    },
    step.do === 'create' ? 0 : SETTLE_MS,
  )
  swim.removeAllListeners('ready').removeAllListeners('error')
  return outcomes
}

/** Omits incarnations, the order of members, and the `update` events of a suspicion or its refutation. */
function observe({ swim, events, uncaught }: SwimProcess, step: Step): unknown {
  const comparable = <T extends SwimMember>(members: T[]) =>
    members.map(({ incarnation: _, meta, ...rest }) => ({ ...rest, meta })).sort((a, b) => a.host.localeCompare(b.host))
  const isRefutation = ({ host }: SwimMember): boolean => host === swim.whoami() && step.do !== 'updateMeta'
  return {
    names: [swim.whoami(), swim.localhost()],
    state: swim.state,
    members: [swim.members(), swim.members(true), swim.members(false, true), swim.members(true, true)].map(comparable),
    events: comparable(events.splice(0).filter((event) => event.state !== 1 && !isRefutation(event))),
    uncaught: uncaught.splice(0),
  }
}

it.each(SEEDS)('swim-js and shoal/swim give the same results in the scenario of seed %i', async (seed) => {
  const steps = generate(seed)
  const expected = await run('swim-js', seed, steps)
  const actual = await run('shoal', seed, steps)
  for (const index of steps.keys()) {
    expect(actual[index], `after ${JSON.stringify(steps.slice(0, index + 1))}`).toStrictEqual(expected[index])
  }
})

it('the scenarios contain every kind of step, and a restart', () => {
  const scenarios = SEEDS.map(generate)
  expect(new Set(scenarios.flat().map((step) => step.do)).size).toBe(6)
  const created = scenarios.map((steps) => steps.filter((step) => step.do === 'create').map(({ node }) => node))
  expect(created.some((nodes) => new Set(nodes).size < nodes.length)).toBe(true)
})
