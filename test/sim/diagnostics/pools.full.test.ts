/** One generated pool for each workload. `npm run sim -- incidents` runs any range of seeds. */
import { expect, it } from 'vitest'
import { isRightForPool, simulatePool, WORKLOADS } from './pool-scenario.ts'

it.each(WORKLOADS)('the map and doctor judge a pool with %s correctly', async (workload) => {
  const pool = await simulatePool(WORKLOADS.indexOf(workload))
  for (const first of [pool.map, pool.doctor]) expect(isRightForPool(pool, first), JSON.stringify(first)).toBe(true)
})
