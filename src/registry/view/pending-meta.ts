/** Runs a `where` filter on instances whose large `meta` is still being fetched, and is empty until then. */
import type { Instance } from '../records/record.ts'

type Filter = (instance: Instance) => boolean

/** Whether no version of the instance's large `meta` has arrived yet. */
export function lacksMeta({ metaPending, meta }: Instance): boolean {
  return metaPending && Object.keys(meta).length === 0
}

/**
 * Wraps a filter. If the filter reads a `meta` that has not arrived, the instance's node is added to `uncertain`, and
 * an error of the filter only rejects that instance.
 */
export function tolerateMissingMeta(where: Filter, uncertain: Set<string>): Filter {
  return (instance) => {
    if (!lacksMeta(instance)) return where(instance)
    try {
      return where({
        ...instance,
        get meta(): Instance['meta'] {
          uncertain.add(instance.node)
          return instance.meta
        },
      })
    } catch (error) {
      if (uncertain.has(instance.node)) return false
      throw error
    }
  }
}
