/** Counts which features a run exercised, so that a sweep cannot pass without testing anything. */
import type { Observations } from './observations.ts'
import type { Program } from './program.ts'

/** Returns a name for each successful use of a feature. A name is repeated as often as the feature was used. */
export function* featuresOf(program: Program, observations: Observations): Iterable<string> {
  if (program.deploy.members.length > 0) yield 'programs with a rolling deploy'
  if (program.heapLimitMib < 768) yield 'programs with a small heap'
  for (const { activity: index, observer, failure, result, route, headers, context } of observations.byId.values()) {
    const activity = program.activities[index]
    if (activity === undefined || failure !== undefined) continue
    if (route !== undefined) yield `handlers: ${route}`
    if (headers?.['tenant'] !== undefined) yield 'handlers with a header from middleware'
    if (context !== undefined) yield 'handlers with an async context'
    const subscriber = program.subscribers.find(({ name }) => name === observer)
    if (subscriber !== undefined) yield `deliveries: ${subscriber.kind}`
    if (observer !== 'caller') continue

    const { operation, caller, pace, payloadBytes } = activity
    yield `operations: ${operation.kind}`
    yield `operations from: ${caller.replace(/-\d+$/, '')}`
    if (pace.kind === 'burst') yield 'operations in a burst'
    if (payloadBytes >= 100_000) yield 'operations with over 100 KB'
    if ('routing' in operation) yield* [`routing: ${operation.routing}`, `service: ${operation.service}`]
    if ('schema' in operation) yield `schemas: ${operation.schema}`
    if ('schema' in operation && result?.includes('code:')) yield 'refused arguments'
  }
}
