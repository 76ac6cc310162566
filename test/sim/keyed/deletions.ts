/**
 * Checks that the history of a key with deletions is linearizable. One save can contain an update and the deletion that
 * erases it, so the commits do not show the whole order. This file searches for an order that explains every answer.
 */
import type { Commit, Operation, State } from './history.ts'

/** A change or an observation of the state, at some instant between two times. States are compared as text. */
interface Step {
  readonly startedAt: number
  /** Infinity for an operation in doubt, which may take effect at any later time, or never. */
  readonly endedAt: number
  readonly from: string
  readonly to: string
  /** The observation also matches the empty state. */
  readonly mayBeEmpty?: boolean
  /** An update in doubt can have several possible steps, of which at most one happens. They all have its ID here. */
  readonly choiceOf?: number
}

const EMPTY = ''
/** As `from`, this matches every state that is not empty. As `to`, it is a state that nobody has seen. */
const SOME = 'some'

export function isLinearizable(operations: readonly Operation[], commits: readonly Commit[]): boolean {
  const seen = { saved: commits.map(({ state }) => state), uncertain: [] as State[] }
  for (const { end } of operations) {
    if (end === undefined || end.answer.type === 'failed') continue
    seen[end.answer.type === 'kept or missing' ? 'uncertain' : 'saved'].push(end.answer.state)
  }
  const steps = operations.flatMap((operation) => stepsOf(operation, seen))
  let stored: State = []
  for (const { at, state } of commits) {
    steps.push(observation(at, at, stored), observation(at, at, state))
    stored = state
  }
  steps.push(observation(Number.MAX_VALUE, Number.MAX_VALUE, stored))
  const sorted = steps.sort((a, b) => a.endedAt - b.endedAt).map((step, id) => ({ ...step, id }))
  return hasOrder(EMPTY, sorted, new Set())
}

function stepsOf(
  { startedAt, maxAge, updates: [id], effect, end }: Operation,
  seen: Record<'saved' | 'uncertain', State[]>,
): Step[] {
  if (end === undefined || end.answer.type === 'failed') {
    if (effect === undefined || (end?.answer.type === 'failed' && end.answer.executed === 'no')) return []
    const times = { startedAt, endedAt: Number.POSITIVE_INFINITY }
    if (id === undefined) return [{ ...times, from: SOME, to: EMPTY }]
    const saved = seen.saved.find((state) => state.includes(id))
    if (saved !== undefined) return [{ ...times, ...appending(saved.slice(0, saved.indexOf(id)), id) }]
    const prefixes = seen.uncertain
      .filter((state) => state.includes(id))
      .map((state) => state.slice(0, state.indexOf(id)))
    const changes = new Map(prefixes.map((prefix) => [prefix.join(), appending(prefix, id)]))
    // An update that nobody has seen matters only if it has given a deletion something to erase.
    if (!changes.has(EMPTY)) changes.set(EMPTY, { from: EMPTY, to: SOME })
    return [...changes.values()].map((change) => ({ ...times, ...change, ...(changes.size > 1 && { choiceOf: id }) }))
  }
  const { type, state } = end.answer
  const times = { startedAt, endedAt: end.at }
  if (type === 'deleted') return effect ? [{ ...times, from: state.join() || SOME, to: EMPTY }] : []
  const answer = observation(startedAt - maxAge, end.at, state)
  if (type === 'kept or missing') return [{ ...answer, mayBeEmpty: true }]
  if (type !== 'updated' || effect === undefined || id === undefined) return [answer]
  return [{ ...times, ...appending(state.slice(0, -1), id) }, answer]
}

function appending(before: State, id: number): Pick<Step, 'from' | 'to'> {
  return { from: before.join(), to: [...before, id].join() }
}

function observation(startedAt: number, endedAt: number, state: State): Step {
  return { startedAt, endedAt, from: state.join(), to: state.join() }
}

/** A depth-first search. `steps` is sorted by `endedAt`, and only a step that began before the first end can be next. */
function hasOrder(state: string, steps: readonly (Step & { id: number })[], visited: Set<string>): boolean {
  const firstEnd = steps[0]?.endedAt ?? Number.POSITIVE_INFINITY
  if (firstEnd === Number.POSITIVE_INFINITY) return true
  const candidates = steps.filter((step) => step.startedAt <= firstEnd && matches(step, state))
  const without = (taken: readonly Step[]): typeof steps => steps.filter((step) => !taken.includes(step))
  // Observations change nothing, so taking them at once rules out no order.
  const observations = candidates.filter(({ from, to }) => from === to)
  if (observations.length > 0) return hasOrder(state, without(observations), visited)

  const position = `${state} ${steps.map(({ id }) => id)}`
  if (visited.has(position)) return false
  visited.add(position)
  return candidates.some((step) => {
    // Among equal changes, the one that ends first is always the best choice.
    if (step !== candidates.find((each) => isSameChange(each, step))) return false
    const rest = without([step]).filter(({ choiceOf }) => choiceOf === undefined || choiceOf !== step.choiceOf)
    // IDs are unique, so a deleted list never returns.
    if (step.to === EMPTY && state !== SOME && rest.some((each) => needsList(each, state))) return false
    return hasOrder(step.to, rest, visited)
  })
}

function isSameChange(a: Step, b: Step): boolean {
  return a.from === b.from && a.to === b.to && a.choiceOf === b.choiceOf
}

function matches({ from, mayBeEmpty = false }: Step, state: string): boolean {
  return from === state || (state === EMPTY ? mayBeEmpty : from === SOME)
}

function needsList({ from, endedAt, mayBeEmpty }: Step, list: string): boolean {
  return !mayBeEmpty && Number.isFinite(endedAt) && `${from},`.startsWith(`${list},`)
}
