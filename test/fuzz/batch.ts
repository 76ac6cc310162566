/**
 * Runs one batch of malformed inputs against a fresh member. The seed and the batch number determine the whole run. A
 * failure is returned with all steps that led to it, and can then be reduced to the steps that matter.
 */
import { seededRandom } from '../../src/base/random.ts'
import { type Cost, exceedsLimit } from './allocation-gauge.ts'
import { FuzzedMember, type Step } from './fuzzed-member.ts'
import { Inputs } from './inputs.ts'
import { Tally } from './tally.ts'

/** The number of inputs that one member receives. */
export const BATCH_INPUTS = 2_500
const CHECK_EVERY = 250
/** The number of valid steps for each malformed input. */
const VALID_SHARE = 0.04

export interface BatchId {
  readonly seed: number
  readonly batch: number
}

export interface Failure extends BatchId {
  readonly error: string
  readonly steps: readonly Step[]
}

export interface BatchOptions extends BatchId {
  readonly inputs: number
  readonly tally: Tally
  /** The interval, in inputs, at which the allocation of an input is measured. */
  readonly measureEvery: number
}

/** Returns the seed of the batch's member, which also selects its label and encryption settings. */
export function coreSeed({ seed, batch }: BatchId): number {
  return (((Math.imul(seed, 0x9e37_79b1) << 16) >>> 0) + batch) >>> 0
}

export function runBatch({ inputs, tally, measureEvery, ...id }: BatchOptions): Failure | undefined {
  const core = new FuzzedMember(coreSeed(id), tally)
  const random = seededRandom(Math.imul(id.seed, 0x85eb_ca6b) ^ Math.imul(id.batch + 1, 0xc2b2_ae35))
  const source = new Inputs(random, core, core.sealed)
  const steps: Step[] = []
  const go = (step: Step, isMeasured: boolean): void => {
    steps.push(step)
    if (!isMeasured) core.take(step)
    else if (exceeds(core.takeMeasured(step), tally)) confirmExcess(id, steps, tally)
  }
  try {
    for (let input = 1; input <= inputs; input++) {
      if (random() < VALID_SHARE) go(source.valid(), false)
      go(source.next(), (id.batch * inputs + input) % measureEvery === 0)
      if (input % CHECK_EVERY === 0 || input === inputs) check(core)
    }
  } catch (error) {
    return { ...id, error: describe(error), steps }
  }
  core.end()
  return undefined
}

function exceeds(cost: Cost, tally: Tally): boolean {
  const { allocatedBytes, inputBytes, inflatedBytes, sentBytes } = cost
  tally.count('memory measured')
  if (allocatedBytes < 0) tally.count('memory measured across a collection')
  if (inflatedBytes === 0) {
    tally.count('memory of plain inputs, bytes in and out', inputBytes + sentBytes)
    tally.count('memory of plain inputs, bytes allocated', Math.max(0, allocatedBytes))
    tally.raise('most memory of a plain input beyond 8 times its bytes', allocatedBytes - 8 * (inputBytes + sentBytes))
  }
  return exceedsLimit(cost)
}

/**
 * Replays the steps twice on fresh members, and fails only if the last input exceeds the limit both times. This rules
 * out one-time costs such as compilation.
 */
function confirmExcess(id: BatchId, steps: readonly Step[], tally: Tally): void {
  const last = steps.at(-1) as Step
  const costs = [1, 2].map(() => {
    const core = new FuzzedMember(coreSeed(id), new Tally())
    for (const step of steps.slice(0, -1)) core.take(step)
    return core.takeMeasured(last)
  })
  tally.count('memory measured again')
  if (costs.every(exceedsLimit)) throw new Error(`an input costs too much memory: ${JSON.stringify(costs[0])}`)
}

/** Runs the steps on a fresh member. Returns the error, or `undefined` if there is none. */
export function replay({ steps, ...id }: BatchId & { readonly steps: readonly Step[] }): string | undefined {
  try {
    const core = new FuzzedMember(coreSeed(id), new Tally())
    for (const step of steps) core.take(step)
    check(core)
    return undefined
  } catch (error) {
    return describe(error)
  }
}

/** Removes every step that the failure does not need, first in large runs and finally one by one. */
export function reduce(failure: Failure): Failure {
  let { steps } = failure
  let error = replay(failure)
  // A failure that a plain replay does not reproduce, such as one of memory, is returned unreduced.
  if (error === undefined) return failure
  for (let size = Math.ceil(steps.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < steps.length;) {
      const fewer = [...steps.slice(0, at), ...steps.slice(at + size)]
      const outcome = replay({ ...failure, steps: fewer })
      if (outcome === undefined) at += size
      else {
        steps = fewer
        error = outcome
      }
    }
  }
  return { ...failure, error, steps }
}

function check(core: FuzzedMember): void {
  const violations = core.violations()
  if (violations.length > 0) throw new Error(violations.slice(0, 5).join('; '))
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error)
}
