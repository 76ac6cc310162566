/**
 * Pauses a caller or a provider in one phase of their connection, on a healthy network and in virtual time. Afterwards a
 * call, a stream, a one-way call and an event must each go through soon after the nodes list each other again.
 */
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { HEAD_BYTES, LENGTH_BYTES } from '../../../src/rpc/wire/frame.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const LIMIT_MS = 2_000
const PAUSE_MS_MIN = 1_000
const PAUSE_MS_MAX = 600_000
/** The size of a ping and of a pong. */
const PING_BYTES = LENGTH_BYTES + HEAD_BYTES

const Reports = defineService(
  'reports',
  { version: '1.0.0' },
  {
    work: method<[ms: number]>(),
    read: method<[]>({ idempotent: true }),
    write: method<[]>(),
    list: stream<[], number>(),
    track: method<[]>(),
  },
)

/** One end of the connection. The byte counts start at the trigger of the phase. */
interface End {
  readonly state: string
  readonly sent: number
  readonly received: number
}

interface Scene {
  readonly net: TestNetwork
  /** Starts a call whose handler takes `ms`. The pause may make it fail. */
  readonly work: (ms: number) => Promise<unknown>
  readonly workOneWay: () => Promise<unknown>
  /** Resolves when the provider has received the request of a call whose handler takes `ms`. */
  readonly startWork: (ms: number) => Promise<void>
}

interface Phase {
  readonly name: string
  /** Brings the connection into the state from which the bytes are counted. */
  readonly prepare?: (scene: Scene) => Promise<unknown>
  readonly trigger?: (scene: Scene) => unknown
  readonly isReached: (caller: End, provider: End) => boolean
}

type Steps = Readonly<Record<string, Phase['isReached']>>

function phasesOf(title: string, setUp: Pick<Phase, 'prepare' | 'trigger'>, steps: Steps): Phase[] {
  return Object.entries(steps).map(([step, isReached]) => ({ name: `${title}: ${step}`, ...setUp, isReached }))
}

/** Opens the connection with a call, and leaves it idle. */
async function idleFor({ net, work }: Scene, ms: number): Promise<void> {
  await net.run(work(0))
  await net.advance(ms)
}

const PING_STEPS: Steps = {
  'ping sent': (caller, provider) => caller.sent === PING_BYTES && provider.received === 0,
  'pong sent': (caller, provider) => provider.sent === PING_BYTES && caller.received === 0,
  'pong received': (caller) => caller.received === PING_BYTES,
}
const REPLY_STEPS: Steps = {
  'reply sent': (caller, provider) => provider.sent > PING_BYTES && caller.received < provider.sent,
  'reply received': (caller) => caller.received > PING_BYTES,
}

export const PHASES: readonly Phase[] = [
  ...phasesOf(
    'connecting',
    { trigger: ({ work }) => work(0) },
    {
      dialled: (caller, provider) => caller.state === 'greeting' && provider.state === 'none',
      accepted: (caller, provider) => caller.sent === 0 && provider.state === 'hello',
      'hello sent': (caller, provider) => caller.sent > 0 && provider.state === 'hello',
      'welcome sent': (caller, provider) => caller.state === 'greeting' && provider.sent > 0,
      'request sent': (caller, provider) => caller.state === 'ready' && caller.sent > provider.received,
    },
  ),
  ...phasesOf(
    'revalidation',
    { prepare: (scene) => idleFor(scene, 5_200), trigger: ({ work }) => work(0) },
    { ...PING_STEPS, ...REPLY_STEPS },
  ),
  ...phasesOf('keepalive', { prepare: ({ startWork }) => startWork(1_800) }, { ...PING_STEPS, ...REPLY_STEPS }),
  ...phasesOf(
    'early ping',
    {
      // The ping is sent once the call takes much longer than the earlier calls, and long before a keepalive ping.
      prepare: async ({ net, work, startWork }) => {
        for (let i = 0; i < 20; i++) await net.run(work(0))
        await startWork(900)
      },
    },
    PING_STEPS,
  ),
  ...phasesOf(
    'ping with a one-way call',
    { prepare: (scene) => idleFor(scene, 3_000), trigger: ({ workOneWay }) => workOneWay() },
    { ...PING_STEPS, 'ping sent': (caller, provider) => caller.sent >= PING_BYTES && provider.received === 0 },
  ),
  ...phasesOf('idle', { prepare: (scene) => idleFor(scene, 2_000) }, { open: (caller) => caller.state === 'ready' }),
  ...phasesOf(
    'idle closing',
    { prepare: (scene) => idleFor(scene, 59_500) },
    {
      'nearly due': (caller) => caller.state === 'ready',
      'closed by the caller': (caller, provider) => caller.state === 'ending' && provider.state !== 'none',
      'closed by the provider': (caller, provider) => caller.state === 'ending' && provider.state === 'none',
      'closed by both': (caller, provider) => caller.state === 'none' && provider.state === 'none',
    },
  ),
]

export const ROLES = ['caller', 'provider'] as const

/** When the operations start. A paused caller can also start them before it has read what arrived during the pause. */
const STARTS = ['at once', 'at the first bytes', 'once listed'] as const

export interface PausePlan {
  readonly seed: number
  readonly phase: Phase
  readonly paused: (typeof ROLES)[number]
  readonly pauseMs: number
  readonly start: (typeof STARTS)[number]
  readonly latencyMs: number
  readonly otherNodes: number
  /** How many calls and events the caller sends while the provider is paused. They may fail. */
  readonly callsInPause: number
}

/** Consecutive seeds go through every phase with both roles. */
export function planPause(seed: number): PausePlan {
  const random = seededRandom(seed)
  const paused = ROLES[Math.floor(seed / PHASES.length) % ROLES.length] ?? 'caller'
  return {
    seed,
    phase: PHASES[seed % PHASES.length] as Phase,
    paused,
    pauseMs: Math.round(PAUSE_MS_MIN * (PAUSE_MS_MAX / PAUSE_MS_MIN) ** random()),
    start: paused === 'caller' ? (STARTS[randomInt(random, STARTS.length)] ?? 'at once') : 'once listed',
    latencyMs: 1 + randomInt(random, 20),
    otherNodes: randomInt(random, 3),
    callsInPause: paused === 'provider' && random() < 0.5 ? 1 + randomInt(random, 40) : 0,
  }
}

export function describePlan({ seed, paused, pauseMs, phase, start }: PausePlan): string {
  return `seed ${seed}, the ${paused} pauses for ${pauseMs} ms at '${phase.name}', operations start ${start}`
}

/** Returns the operations that failed, were late or ran twice. Rejects if the connection never reaches the phase. */
export async function simulatePause(plan: PausePlan): Promise<string[]> {
  const net = createTestNetwork({ seed: plan.seed, latencyMs: plan.latencyMs })
  try {
    return await run(net, plan)
  } finally {
    await net.close()
  }
}

async function run(net: TestNetwork, plan: PausePlan): Promise<string[]> {
  const caller = await net.node({ name: 'caller' })
  const provider = await net.node({ name: 'provider' })
  for (let i = 0; i < plan.otherNodes; i++) await net.node()
  for (const node of net.nodes()) node.on('fault', () => {})
  const runs: string[] = []
  const record = (operation: string) => (): void => void runs.push(operation)
  let hasWorkStarted = false
  const work = (ms: number): Promise<void> => {
    hasWorkStarted = ms > 0
    return net.sleep(ms)
  }
  async function* list(): AsyncGenerator<number> {
    runs.push('stream')
    yield* [1, 2, 3]
  }
  const handlers = { work, list, read: () => {}, write: record('call'), track: record('one-way call') }
  await net.run(provider.provide(Reports, handlers))
  await net.run(provider.subscribe('report.done', record('event')))
  await net.run(provider.subscribe('report.started', () => {}))
  await net.settled()
  await net.advance(1_000 + (plan.seed % 997))

  const reports = caller.stub(Reports)
  const oneWay = caller.stub(Reports, { oneWay: true })
  const scene: Scene = {
    net,
    work: (ms) => reports.work(ms).catch(() => {}),
    workOneWay: () => oneWay.work(0).catch(() => {}),
    startWork: (ms) => {
      void scene.work(ms)
      return net.until(() => hasWorkStarted)
    },
  }
  await reach(plan.phase, scene, () => endsOf(caller, provider))
  net.freeze(plan.paused)
  const stepMs = plan.pauseMs / (plan.callsInPause + 1)
  for (let i = 0; i < plan.callsInPause; i++) {
    await net.advance(stepMs)
    void scene.work(0)
    void caller.publish('report.started', {})
  }
  await net.advance(stepMs)
  net.thaw(plan.paused)

  const listed = net.until(() => lists(caller, provider) && lists(provider, caller))
  if (plan.start === 'once listed') await listed
  else if (plan.start === 'at the first bytes') {
    const [before] = endsOf(caller, provider)
    const thawedAt = net.now()
    await net.until(() => endsOf(caller, provider)[0].received !== before.received || net.now() > thawedAt)
  }
  const operations: Record<string, () => Promise<unknown>> = {
    call: () => reports.write(),
    'idempotent call': () => reports.read().then(record('idempotent call')),
    stream: async () => {
      for await (const _ of reports.list());
    },
    'one-way call': () => oneWay.track(),
    event: () => caller.publish('report.done', {}),
  }
  // Each operation is sometimes the first one, and the idempotent call is sometimes left out, because its reply would
  // wake a connection on which the others wait.
  const names = Object.keys(operations).filter((name) => name !== 'idempotent call' || plan.pauseMs % 2 === 0)
  names.push(...names.splice(0, plan.pauseMs % names.length))
  const outcomes = new Map<string, string>()
  for (const name of names)
    operations[name]?.().then(
      () => outcomes.set(name, 'resolved'),
      (error: unknown) => outcomes.set(name, String(error)),
    )
  await listed
  await net.advance(LIMIT_MS)
  return names.flatMap((name) => {
    const outcome = outcomes.get(name) ?? 'still pending'
    const count = runs.filter((each) => each === name).length
    return outcome === 'resolved' && count === 1 ? [] : `the ${name} ran ${count} times: ${outcome}`
  })
}

async function reach(phase: Phase, scene: Scene, ends: () => [End, End]): Promise<void> {
  await phase.prepare?.(scene)
  const [callerBefore, providerBefore] = ends()
  const since = (before: End, { state, sent, received }: End): End => ({
    state,
    sent: sent - before.sent,
    received: received - before.received,
  })
  const isReached = (): boolean => {
    const [caller, provider] = ends()
    return phase.isReached(since(callerBefore, caller), since(providerBefore, provider))
  }
  phase.trigger?.(scene)
  await scene.net.until(isReached, { timeout: 3_000 }).catch((cause: unknown) => {
    throw new Error(`the connection never reached the phase '${phase.name}'`, { cause })
  })
}

function endsOf(caller: ShoalNode, provider: ShoalNode): [End, End] {
  const outgoing = caller.inspect().rpc.peers.peers.find(({ node }) => node === provider.name)?.connections[0]
  const incoming = provider.inspect().rpc.server.connections[0]
  const endOf = (stats: { state: string; sentBytes: number; receivedBytes: number } | undefined): End => ({
    state: stats?.state ?? 'none',
    sent: stats?.sentBytes ?? 0,
    received: stats?.receivedBytes ?? 0,
  })
  return [endOf(outgoing), endOf(incoming)]
}

function lists(node: ShoalNode, other: ShoalNode): boolean {
  return node.members().some(({ name, state }) => name === other.name && state === 'alive')
}
