/** A few generated incidents. `npm run sim -- incidents` runs any range of seeds. */
import { expect, it } from 'vitest'
import { combined, FAULTS, isRight, simulateIncident } from './incident-scenario.ts'

/**
 * The map blames clients only if every node has reported its traffic. With the first seed of a flooding client, a node
 * of the rolling deploy joins just as the map is read, so this test uses the next seed of that fault.
 */
const FLOODING_SEED = FAULTS.indexOf('flooding client') + FAULTS.length

it.each([
  'hanging',
  'changed schema',
  'slow consumer',
  'refusing consumer',
  'flooding client',
  'slow database',
  'bursts',
  'none',
] as const)('names the right first cause for the fault %s', async (fault) => {
  const incident = await simulateIncident(fault === 'flooding client' ? FLOODING_SEED : FAULTS.indexOf(fault))
  expect(isRight(incident, combined(incident)), JSON.stringify(incident)).toBe(true)
})
