/** A few generated incidents. `npm run sim -- incidents` runs any range of seeds. */
import { expect, it } from 'vitest'
import { combined, FAULTS, isRight, simulateIncident } from './incident-scenario.js'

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
  const incident = await simulateIncident(FAULTS.indexOf(fault))
  expect(isRight(incident, combined(incident)), JSON.stringify(incident)).toBe(true)
})
