/** Runs a generated program on the test network of one build: its members, clients, activities and deploy. */

import { unreachable } from '../../../src/base/errors.ts'
import { seededRandom } from '../../../src/base/random.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { DISTRIBUTIONS } from '../workloads/workload-run.ts'
import type { Shoal } from './builds.ts'
import { installHandlers, middlewareOf, type Run, tenants } from './handlers.ts'
import { simulateHeapLimit } from './heap-limit.ts'
import { Observations } from './observations.ts'
import { type Caller, observeOperation } from './operations.ts'
import type { Activity, Program } from './program.ts'

/** The current process of each member and client. */
type Processes = Map<string, Caller>

/** Every handler ends well within the default timeout of 15 s. */
const HANDLER_MS_MAX = 8_000
/** Longer than any call, so that a deploy cuts nothing off. */
const DRAIN_MS = 20_000
/** The time between the start of a new process and the shutdown of the old process. */
const READINESS_MS = 2_000
/** The run ends once no handler has started for this long, which exceeds the backoff of the first redeliveries. */
const QUIET_MS = 5_000
const RUN_MS_MAX = 600_000

export async function runProgram(shoal: Shoal, program: Program): Promise<Observations> {
  const observations = new Observations()
  const recordCrash = (error: unknown): void => void observations.crashes.push(String(error))
  const restoreHeapLimit = simulateHeapLimit(program.heapLimitMib)
  process.on('unhandledRejection', recordCrash).on('uncaughtException', recordCrash)
  const net = shoal.createTestNetwork({ seed: program.seed, latencyMs: program.networkLatencyMs })
  try {
    await runToEnd({ shoal, net, program, observations }).catch(recordCrash)
    await net.close().catch(recordCrash)
  } finally {
    process.off('unhandledRejection', recordCrash).off('uncaughtException', recordCrash)
    restoreHeapLimit()
  }
  return observations
}

async function runToEnd(run: Run): Promise<void> {
  const { net, program, observations } = run
  const processes: Processes = new Map()
  for (const member of [...program.providers, ...program.otherMembers])
    processes.set(member, await startMember(run, member, member))
  await net.settled()
  for (const name of program.clients) {
    const via = processes.get(program.providers[0] as string) as ShoalNode
    processes.set(name, await net.client({ name, ...(name === 'forwarded' && { via }) }))
  }

  const activities = program.activities.map((activity, index) => runActivity(run, processes, activity, index))
  await net.run(Promise.all([...activities, deploy(run, processes)]), { timeout: RUN_MS_MAX })
  for (let count = -1; count < observations.byId.size; await net.advance(QUIET_MS)) count = observations.byId.size
  await net.run(Promise.all(program.clients.map((name) => processes.get(name)?.close())))
}

async function startMember(run: Run, member: string, name: string): Promise<ShoalNode> {
  const node = await run.net.node({ name, local: run.program.local, ...middlewareOf(run.program) })
  node.on('fault', () => {})
  await run.net.run(installHandlers(run, node, member))
  return node
}

async function deploy(run: Run, processes: Processes): Promise<void> {
  await run.net.sleep(run.program.deploy.atMs)
  for (const member of run.program.deploy.members) {
    const old = processes.get(member) as ShoalNode
    const replacement = await startMember(run, member, `${member}-new`)
    await run.net.sleep(READINESS_MS)
    processes.set(member, replacement)
    await old.shutdown({ drain: DRAIN_MS })
  }
}

async function runActivity(run: Run, processes: Processes, activity: Activity, index: number): Promise<void> {
  const { net, program } = run
  const { count, pace } = activity
  // Operations draw their numbers in the order of their IDs, so the timing of a build does not change the program.
  const random = seededRandom(program.seed * 100 + index)
  const payload = 'x'.repeat(activity.payloadBytes)
  let started = 0

  function startOperation(): Promise<void> {
    const id = `${index}.${started++}`
    const handlerMs = Math.min(HANDLER_MS_MAX, activity.handlerMs * DISTRIBUTIONS[activity.distribution](random))
    const message = { id, activity: index, startedAt: net.now(), handlerMs, draw: random(), payload }
    const caller = processes.get(activity.caller) as Caller
    return tenants.run(`tenant-${id}`, () => observeOperation(run, caller, activity, message))
  }

  const start = (parallel: number): Promise<void>[] =>
    Array.from({ length: Math.min(parallel, count - started) }, startOperation)

  await net.sleep(activity.atMs)
  switch (pace.kind) {
    case 'burst':
      await Promise.all(start(count))
      return
    case 'workers': {
      const work = async (): Promise<void> => {
        while (started < count) await Promise.all(start(pace.parallel))
      }
      await Promise.all(Array.from({ length: pace.workers }, work))
      return
    }
    case 'rate': {
      const operations = []
      while (started < count) {
        operations.push(...start(pace.parallel))
        await net.sleep(pace.intervalMs * DISTRIBUTIONS.exponential(random))
      }
      await Promise.all(operations)
      return
    }
    default:
      unreachable(pace)
  }
}
