/** Waiting calls reach a restarted provider promptly, for every combination of shutdown, seeds and cluster size. */
import { describe, it } from 'vitest'
import { expectPromptRecovery, type Scenario } from '../../support/rpc/returning-providers.ts'

const scenarios = (['leave', 'crash'] as const).flatMap((end) =>
  (['callers know providers', 'providers know callers', 'each knows the other'] as const).flatMap((seeds) =>
    [1, 3].flatMap((providers) => [1, 3].map((callers): Scenario => ({ end, seeds, providers, callers }))),
  ),
)

describe('calls reach a restarted provider promptly', () => {
  it.each(scenarios)('after a $end of $providers providers, with $callers callers: $seeds', (scenario) =>
    expectPromptRecovery(scenario),
  )
})
