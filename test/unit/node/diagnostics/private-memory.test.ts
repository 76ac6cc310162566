/** `doctor` and the memory utilization compare private memory with the limit of the container. */
import { afterEach, expect, it, vi } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { lines, runAllChecks } from '../../../support/cli/doctor-simulation.ts'
import { simulateContainer } from '../../../support/observability/container.ts'

afterEach(() => void vi.restoreAllMocks())

it.each([
  ['passes if mapped files fill the container', 96, 96, []],
  ['fails if private memory fills the container', 116, 116, ['^FAIL.*116 of the 128 MiB']],
  ['uses resident memory if private memory is unknown', 0, 124, ['^FAIL.*124 of the 128 MiB']],
])('the memory check %s', async (_, usedMib, countedMib, expected) => {
  await using net = createTestNetwork()
  const node = await net.node()
  simulateContainer({ usedMib, reportedMib: 128 })
  vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(124 * 2 ** 20)
  const findings = await runAllChecks(net, node)
  expect(findings.filter((line) => line.includes('of its container'))).toEqual(lines(...expected))
  expect(node.inspect().memory).toMatchObject({ used: countedMib / 128, residentBytes: 124 * 2 ** 20 })
})

const UNLIMITED_MIB = 2 ** 43

it.each([
  ['the hard limit above a reservation', 128, 128, 512, 512],
  ['a hard limit that equals the reservation', 128, 128, 128, 128],
  ['no limit if there is only a reservation', 128, 128, UNLIMITED_MIB, undefined],
  ['the limit of the enclosing task', 0, UNLIMITED_MIB, 256, 256],
  ["a task's limit that is below the container's limit", 512, UNLIMITED_MIB, 256, 256],
])('a node under cgroups version 1 reports %s', async (_, reportedMib, softMib, hardMib, expectedMib) => {
  await using net = createTestNetwork()
  const node = await net.node()
  const files = {
    'memory/memory.soft_limit_in_bytes': `${softMib * 2 ** 20}\n`,
    'memory/memory.stat': `hierarchical_memory_limit ${hardMib * 2 ** 20}\n`,
  }
  simulateContainer({ usedMib: 120, reportedMib, cgroups: '4:memory:/task/app\n', files })
  expect(node.inspect().memory.limitBytes).toBe(expectedMib && expectedMib * 2 ** 20)
})
