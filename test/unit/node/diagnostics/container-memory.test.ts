/** Which limit decides that a process is low on memory. */
import { afterEach, expect, it, vi } from 'vitest'
import { ContainerMemory } from '../../../../src/node/diagnostics/container-memory.ts'
import { type Container, simulateContainer } from '../../../support/observability/container.ts'

const HARD = `${512 * 2 ** 20}\n`
const NO_LIMIT = '9223372036854771712\n'
const VERSION_1 = '5:pids:/other\n4:memory:/task/app\n0::/\n'
const VERSION_2 = '0::/task/app\n'
const stats = (limit: string): string => `rss 4096\nhierarchical_memory_limit ${limit}total_rss 4096\n`

afterEach(() => void vi.restoreAllMocks())

/** Applies one change each second, and returns whether memory is low after each change. */
function isLowAfter(...changes: Partial<Container>[]): boolean[] {
  const container = simulateContainer({ usedMib: 250, reportedMib: 256 })
  let now = 0
  const memory = new ContainerMemory(() => now)
  return changes.map((change) => {
    Object.assign(container, change)
    now += 1_000
    return memory.isLow()
  })
}

it('follows a limit that is raised, lowered, removed and set again', () => {
  const changes = [256, 1_024, 256, 0, 256].map((reportedMib) => ({ reportedMib }))
  expect(isLowAfter(...changes)).toEqual([true, false, true, false, true])
})

it('keeps its last result while no file can be read', () => {
  const changes = [true, false, true, false].map((isUnreadable) => ({ isUnreadable }))
  expect(isLowAfter(...changes)).toEqual([false, true, true, true])
})

it.each([
  [
    'version 1 on a host',
    VERSION_1,
    { 'memory/task/app/memory.stat': stats(HARD), 'memory/memory.stat': stats(NO_LIMIT) },
  ],
  [
    'version 1 in a container',
    VERSION_1,
    { 'memory/memory.stat': stats(HARD), 'memory/memory.limit_in_bytes': NO_LIMIT },
  ],
  ['version 1 without statistics', VERSION_1, { 'memory/memory.limit_in_bytes': HARD }],
  ['version 2 on a host', VERSION_2, { 'task/app/memory.max': HARD, 'task/memory.max': 'max\n' }],
  ['version 2 with a limited parent', VERSION_2, { 'task/app/memory.max': 'max\n', 'task/memory.max': HARD }],
  ['version 2 in a container', '0::/\n', { 'memory.max': HARD }],
])('uses the hard limit above the soft limit with cgroups %s', (_, cgroups, files) => {
  const changes = [250, 260, 440, 460].map((usedMib) => ({ cgroups, files, usedMib }))
  expect(isLowAfter(...changes)).toEqual([true, false, false, true])
})

it.each([
  ['unreadable', {}],
  ['not set in version 1', { cgroups: VERSION_1, files: { 'memory/memory.stat': stats(NO_LIMIT) } }],
  ['not set in version 2', { cgroups: VERSION_2, files: { 'task/app/memory.max': 'max\n' } }],
])('is never low above the soft limit if the hard limit is %s', (_, container) => {
  expect(isLowAfter({ ...container, usedMib: 5_000 })).toEqual([false])
})

it.each(['memory', 'memory/task/app'])('is not low just below a reservation of version 1 in %s', (folder) => {
  const files = {
    [`${folder}/memory.soft_limit_in_bytes`]: `${256 * 2 ** 20}\n`,
    [`${folder}/memory.stat`]: stats(HARD),
  }
  const changes = [250, 260, 460].map((usedMib) => ({ cgroups: VERSION_1, files, usedMib }))
  expect(isLowAfter(...changes)).toEqual([false, false, true])
})
