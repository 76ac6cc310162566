/** The two shapes in which the releases of the simulated service store a list. */
import type { AlarmTimes, State } from './history.ts'

export type Shape = 0 | 1
export type Document = ({ readonly items: State } | { readonly newestFirst: State }) & {
  readonly $alarms?: AlarmTimes
}

/** Omits `$alarms`, so changes and migrations rely on shoal to keep the alarms. */
export function documentOf(state: State, shape: Shape): Document {
  return shape === 0 ? { items: state } : { newestFirst: state.toReversed() }
}

export function listOf(document: Document | undefined): State {
  if (document === undefined) return []
  return 'items' in document ? document.items : document.newestFirst.toReversed()
}

export function shapeOf(document: Document): Shape {
  return 'items' in document ? 0 : 1
}
