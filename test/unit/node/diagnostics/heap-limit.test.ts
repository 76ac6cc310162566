import { expect, it } from 'vitest'
import { oldGenerationLimit } from '../../../../src/node/diagnostics/heap-limit.ts'

const MIB = 2 ** 20

/** The sizes are in MiB. `heap` is the limit that V8 reports for these settings, and `old` is the true limit. */
it.for([
  { memory: 24_000, options: '--max-old-space-size=256', heap: 352, old: 256 },
  { memory: 24_000, options: '--max_old_space_size=100 --max-old-space-size=256', heap: 352, old: 256 },
  { memory: 24_000, options: '--max-old-space-size-percentage=1.5', heap: 456, old: 360 },
  {
    memory: 24_000,
    options: '--max-old-space-size-percentage 1 --max-old-space-size=400',
    heap: 336,
    old: 240,
  },
  { memory: 24_000, options: '--max-semi-space-size=20', heap: 4_192, old: 4_096 },
  { memory: 24_000, options: '--max-heap-size=256', heap: 256, old: 256 },
  { memory: 24_000, options: '--max-old-space-size=100 --max-heap-size=1000', heap: 1_636, old: 100 },
  // The default limit in a container.
  { memory: 600, options: '', heap: 324, old: 300 },
  { memory: 2_048, options: '', heap: 1_072, old: 1_024 },
  // The option is not visible, like those that Deno gets with --v8-flags.
  { memory: 24_000, options: '', heap: 352, old: 256 },
  // The option was added to NODE_OPTIONS after the start, and has no effect.
  { memory: 24_000, options: '--max-old-space-size=512', heap: 4_192, old: 4_096 },
  // A worker thread with resourceLimits.
  { memory: 24_000, options: '', young: 24, heap: 124, old: 100 },
])('finds $old MiB of old generation with $memory MiB of memory and the options $options', (row) => {
  const settings = { heapLimitBytes: row.heap * MIB, memoryBytes: row.memory * MIB, options: row.options }
  expect(oldGenerationLimit({ ...settings, workerYoungMib: row.young })).toBe(row.old * MIB)
})
