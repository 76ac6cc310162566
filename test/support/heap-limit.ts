import { vi } from 'vitest'

/** V8 has already read its options, so this changes only the limit that new nodes assume. Undo it with `vi.unstubAllEnvs`. */
export function assumeHeapLimit(mib: number): void {
  vi.stubEnv('NODE_OPTIONS', `--max-heap-size=${2 * mib} --max-old-space-size=${mib}`)
}
