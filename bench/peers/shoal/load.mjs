/** Loads the build of shoal whose file URL is in `BENCH_SHOAL_ENTRY`, in the way that a user's program would. */
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'

export async function loadShoal() {
  const entry = process.env.BENCH_SHOAL_ENTRY
  return entry.endsWith('.cjs') ? createRequire(import.meta.url)(fileURLToPath(entry)) : import(entry)
}
