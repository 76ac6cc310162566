/** Formats the `meta` of an instance for `shoal services` and the details of the service map. */
import type { Instance } from '../registry/index.ts'
import { jsonLine, truncate } from './text.ts'

const META_WIDTH_MAX = 100

/** Returns shortened JSON that is safe to print, or `null` if a large `meta` has not arrived. */
export function describeMeta({ meta, metaPending }: Pick<Instance, 'meta' | 'metaPending'>): string | null {
  // Combining marks have no width, so the length is limited too.
  return metaPending ? null : truncate(jsonLine(meta).slice(0, 4 * META_WIDTH_MAX), META_WIDTH_MAX)
}
