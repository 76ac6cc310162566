/** A `LightSignal` must behave like a real `AbortSignal` in everything that a call does with it. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { AbortWatch } from '../../../src/base/abort-watch.ts'
import { LightSignal } from '../../../src/base/light-signal.ts'

const index = fc.integer({ min: 0, max: 2 })
const step = fc.oneof(
  fc.record({ kind: fc.constantFrom('add', 'remove'), index }),
  fc.record({ kind: fc.constant('abort'), reason: fc.constantFrom(undefined, null, 'first', 'second') }),
)
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never

interface Subscriptions {
  add(index: number): void
  remove(index: number): void
}
type Subscribe = (signal: AbortSignal, notify: (index: number) => void) => Subscriptions

const asListeners: Subscribe = (signal, notify) => {
  const listeners = [0, 1, 2].map((own) => () => {
    notify(own)
    // A listener that is removed during the abort must not be called.
    if (own === 0) subscriptions.remove(1)
  })
  const subscriptions: Subscriptions = {
    add: (at) => signal.addEventListener('abort', listeners[at] as () => void),
    remove: (at) => signal.removeEventListener('abort', listeners[at] as () => void),
  }
  return subscriptions
}

const asCalls: Subscribe = (signal, notify) => {
  const watch = new AbortWatch<number>((call) => {
    notify(call)
    watch.remove(signal, call)
  })
  return { add: (call) => watch.add(signal, call), remove: (call) => watch.remove(signal, call) }
}

function traceOf(
  steps: readonly Step[],
  subscribe: Subscribe,
  signal: AbortSignal,
  controller: Pick<AbortController, 'abort'>,
): unknown[] {
  const trace: unknown[] = []
  const subscriptions = subscribe(signal, (at) => trace.push(at))
  for (const each of steps) {
    if (each.kind === 'abort') controller.abort(each.reason)
    else subscriptions[each.kind](each.index)
    trace.push([signal.aborted, String(signal.reason)])
  }
  return trace
}

it.each([
  { subscribers: 'listeners', subscribe: asListeners },
  { subscribers: 'the calls of an AbortWatch', subscribe: asCalls },
])('notifies $subscribers as a real signal does, and has the same reason', async ({ subscribe }) => {
  await fc.assert(
    fc.property(
      fc.array(fc.oneof({ arbitrary: step.filter(({ kind }) => kind !== 'abort'), weight: 2 }, step)),
      (steps) => {
        const [light, real] = [new LightSignal(), new AbortController()]
        expect(traceOf(steps, subscribe, light.asAbortSignal(), light)).toEqual(
          traceOf(steps, subscribe, real.signal, real),
        )
      },
    ),
    { numRuns: 500 },
  )
})
