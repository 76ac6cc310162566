/**
 * Warns of protections that are ignored because a copy of the options loses them. They are not applied instead, because
 * a process that starts to encrypt could no longer reach the running nodes that ignore the same options.
 */
import { warnOfIgnoredOption } from '../logging/fault-warnings.js'
import type { NodeOptions } from './options.js'

type Protection = 'keys' | 'rpc.tls' | 'use' | 'useOutgoing'

const IS_SET: Readonly<Record<Protection, (options: NodeOptions) => boolean>> = {
  keys: ({ keys }) => hasItems(keys),
  'rpc.tls': ({ rpc }) => Boolean(rpc?.tls),
  use: ({ use }) => hasItems(use),
  useOutgoing: ({ useOutgoing }) => hasItems(useOutgoing),
}

/** Warns of each of these options that is set in `given`, but not in `copy`. */
export function warnOfLostOptions(given: NodeOptions, copy: NodeOptions, names: readonly Protection[]): void {
  for (const name of names) {
    try {
      if (!IS_SET[name](copy) && IS_SET[name](given)) warnOfIgnoredOption(name)
    } catch {
      // A getter that throws sets nothing, and must not fail the start if only this check calls it.
    }
  }
}

function hasItems(list: unknown): boolean {
  return Array.isArray(list) && list.length > 0
}
