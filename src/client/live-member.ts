/** Decides which members a client counts as live. It does no I/O, so the checks of `doctor` may import it. */
import type { Member } from '../membership/index.ts'

export function isLive({ state }: Member): boolean {
  return state === 'alive' || state === 'suspect'
}
