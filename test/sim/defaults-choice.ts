/** Decides which nodes of a simulation set the option `defaults`, so that each sweep mixes both kinds of node. */
import { seededRandom } from '../../src/base/random.js'
import type { NodeOptions } from '../../src/index.js'

export const NODE_KINDS = ['nodesWithDefaults', 'nodesWithoutDefaults'] as const
export type NodeKind = (typeof NODE_KINDS)[number]

/** Returns the option for the next node or client. */
export type ChooseDefaults = () => Pick<NodeOptions, 'defaults'>

/** The choices come from a separate generator, so they do not shift the random sequence of the scenario. */
export function defaultsChooser(seed: number, count: (kind: NodeKind) => void = () => {}): ChooseDefaults {
  const random = seededRandom(seed ^ 0x0de_fa17)
  return () => {
    const hasDefaults = random() < 0.5
    count(hasDefaults ? 'nodesWithDefaults' : 'nodesWithoutDefaults')
    return hasDefaults ? { defaults: '1.5' } : {}
  }
}

export function noNodes(): Record<NodeKind, number> {
  return { nodesWithDefaults: 0, nodesWithoutDefaults: 0 }
}

/** Throws if a sweep has started only one kind of node. */
export function assertBothKinds(totals: Readonly<Record<NodeKind, number>>): void {
  const missing = NODE_KINDS.find((kind) => totals[kind] === 0)
  if (missing !== undefined) throw new Error(`the sweep must start both kinds of node, but ${missing} is 0`)
}
