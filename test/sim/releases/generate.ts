/** Generates an ordinary program from a seed: it has no injected faults, and stays within the capacity of its services. */
import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import { between, pick } from '../workloads/workload-plan.ts'
import { type Activity, type Operation, type Pace, type Program, SCHEMA_NAMES, type Subscriber } from './program.ts'

type Layout = Pick<Program, 'providers' | 'otherMembers' | 'clients' | 'maxInFlight' | 'subscribers'>

/** Background traffic lasts about this long, so that it overlaps with batches and deploys. */
const TRAFFIC_MS = 20_000

const KINDS_WITHOUT_RETRIES = ['plain', 'plain', 'group'] as const
const KINDS: readonly Subscriber['kind'][] = [...KINDS_WITHOUT_RETRIES, 'group with retries', 'group with retries']

const integer = (random: Random, low: number, high: number): number => Math.round(between(random, low, high))
const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}-${i}`)
const someOf = (random: Random, items: readonly string[], countMax: number): string[] =>
  shuffle([...items], random).slice(0, 1 + randomInt(random, countMax))

export function generateProgram(seed: number): Program {
  const random = seededRandom(seed ^ 0x2c1b3c6d)
  const providers = names('provider', pick(random, [1, 1, 2, 3]))
  const otherMembers = names('app', pick(random, [2, 3]))
  const members = [...providers, ...otherMembers]
  const hasLargeEvents = random() < 0.12
  // One group with retries would make `publish` reject most large events, before they reach any other limit.
  const kinds = hasLargeEvents && random() < 0.7 ? KINDS_WITHOUT_RETRIES : KINDS
  const layout: Layout = {
    providers,
    otherMembers,
    clients: pick(random, [[], ['client'], ['client'], ['client', 'forwarded']]),
    maxInFlight: pick(random, [2, 8, 32]),
    subscribers: names('subscriber', pick(random, [1, 2, 3, 4])).map((name) =>
      subscriber(random, name, pick(random, kinds), members),
    ),
  }
  const activities = Array.from({ length: 3 + randomInt(random, 3) }, () =>
    pick(random, [calls, calls, validatedCalls, validatedCalls, streams, events, events])(random, layout),
  )
  if (hasLargeEvents) activities.push(largeEvents(random, layout))
  if (random() < 0.5) activities.push(traffic(random, layout), batch(random, layout))
  // A client with `via` has no other node to fail over to.
  const replaceable = layout.clients.includes('forwarded') ? members.slice(1) : members
  return {
    seed,
    networkLatencyMs: pick(random, [0.2, 0.5, 0.5, 2, 10]),
    heapLimitMib: pick(random, [128, 128, 256, 4_096]),
    local: pick(random, ['reference', 'reference', 'clone']),
    middleware: pick(random, ['none', 'client', 'client and server']),
    ...layout,
    activities,
    deploy: { atMs: randomInt(random, 4_000), members: random() < 0.35 ? someOf(random, replaceable, 3) : [] },
  }
}

function subscriber(random: Random, name: string, kind: Subscriber['kind'], members: readonly string[]): Subscriber {
  // Without retries, a handler that throws or is at its concurrency limit loses the event by design.
  const hasRetries = kind === 'group with retries'
  return {
    name,
    kind,
    members: someOf(random, members, kind === 'plain' ? 1 : 3),
    pattern: pick(random, ['orders.placed', 'orders.*', 'orders.**']),
    handlerMs: between(random, 1, 200),
    maxInFlight: hasRetries ? pick(random, [undefined, 4, 16]) : undefined,
    failingShare: hasRetries ? pick(random, [0, 0.1]) : 0,
    followUp: pick(random, ['nothing', 'nothing', 'nothing', 'call', 'publish']),
  }
}

/** Returns an activity with random values, of which each kind of activity overrides a few. */
function activity(random: Random, operation: Operation, callers: readonly string[]): Activity {
  const count = integer(random, 8, 60)
  const parallel = pick(random, [1, 1, 2, 8])
  return {
    operation,
    caller: pick(random, callers),
    atMs: randomInt(random, 8_000),
    count,
    pace: pick<Pace>(random, [
      { kind: 'burst' },
      { kind: 'workers', workers: pick(random, [1, 1, 4]), parallel },
      { kind: 'rate', intervalMs: Math.ceil((between(random, 1_000, 12_000) * parallel) / count), parallel },
    ]),
    handlerMs: between(random, 1, 100),
    distribution: pick(random, ['narrow', 'uniform', 'exponential', 'log-normal', 'bimodal']),
    payloadBytes: pick(random, [0, 100, 100, 2_000, 20_000]),
  }
}

const membersOf = ({ providers, otherMembers }: Layout): string[] => [...providers, ...otherMembers]
const callersOf = (layout: Layout): string[] => [...membersOf(layout), ...layout.clients, ...layout.clients]

function calls(random: Random, layout: Layout): Activity {
  if (random() < 0.1) return activity(random, { kind: 'unknown method' }, callersOf(layout))
  const kind = pick(random, [
    'call',
    'call',
    'nested call',
    'one-way call',
    'call to all',
    'publishing call',
    'failing call',
  ])
  const service = kind === 'call to all' ? 'front' : pick(random, ['front', 'front', 'limited'])
  const routing = kind === 'call' ? pick(random, ['default', 'key', 'round-robin', 'hedge']) : 'default'
  return activity(random, { kind, service, routing }, callersOf(layout))
}

function validatedCalls(random: Random, layout: Layout): Activity {
  const [schema, invalidShare] = [pick(random, SCHEMA_NAMES), pick(random, [0, 0.2, 0.6])]
  return activity(random, { kind: 'validated call', schema, invalidShare }, callersOf(layout))
}

function streams(random: Random, layout: Layout): Activity {
  const kind = pick(random, ['download', 'upload', 'abandoned download'])
  const items = integer(random, 4, 600)
  const count = Math.min(10, Math.ceil(600 / items))
  return { ...activity(random, { kind, items }, callersOf(layout)), count, payloadBytes: pick(random, [10, 1_000]) }
}

function events(random: Random, layout: Layout): Activity {
  const hasGroup = layout.subscribers.some(({ kind }) => kind !== 'plain')
  return activity(random, { kind: hasGroup && random() < 0.25 ? 'handled event' : 'event' }, membersOf(layout))
}

function largeEvents(random: Random, layout: Layout): Activity {
  return {
    ...activity(random, { kind: 'event' }, membersOf(layout)),
    count: integer(random, 45, 75),
    pace: pick<Pace>(random, [{ kind: 'burst' }, { kind: 'burst' }, { kind: 'workers', workers: 4, parallel: 1 }]),
    payloadBytes: pick(random, [200_000, 1_000_000, 1_000_000]),
  }
}

function traffic(random: Random, layout: Layout): Activity {
  const parallel = pick(random, [1, 2, 4, 8])
  const intervalMs = between(random, 100 * parallel, 1_000)
  const isLoop = random() < 0.5
  return {
    ...activity(random, { kind: 'call', service: 'front', routing: 'default' }, callersOf(layout)),
    atMs: 0,
    count: parallel * Math.ceil(TRAFFIC_MS / intervalMs),
    pace: isLoop ? { kind: 'workers', workers: 1, parallel } : { kind: 'rate', intervalMs, parallel },
    handlerMs: isLoop ? intervalMs : between(random, 5, 600),
    payloadBytes: 0,
  }
}

function batch(random: Random, layout: Layout): Activity {
  const operation = { kind: 'batch call', isNested: random() < 0.25, sharesMethod: random() < 0.25 } as const
  return {
    ...activity(random, operation, callersOf(layout)),
    atMs: 3_000 + randomInt(random, 3_000),
    count: integer(random, 150, 600),
    pace: pick<Pace>(random, [
      { kind: 'burst' },
      { kind: 'burst' },
      { kind: 'workers', workers: 100, parallel: 1 },
      { kind: 'rate', intervalMs: 20, parallel: 1 },
    ]),
    handlerMs: between(random, 150, 3_000),
    payloadBytes: 0,
  }
}
