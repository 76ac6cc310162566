/** Tests how the cost of headers is computed and judged, with fake workers whose CPU time per call is known. */
import { expect, it } from 'vitest'
import type { HeaderLoad, HeaderPath } from '../lib/protocol.js'
import { type HeaderPair, measureHeaderCosts } from '../scenarios/header-costs.js'
import { missedHeaderTargets } from '../suites/calls.js'

/** The caller spends `callerUs` on each call, and the callee always spends 2 µs. */
function pairWith(callerUs: Readonly<Record<HeaderPath, number>>): HeaderPair {
  const used = { caller: 0, callee: 0 }
  const worker = (side: keyof typeof used) => ({
    async request(name: string, load: HeaderLoad) {
      if (name === 'cpuUs') return used[side]
      used.caller += load.calls * callerUs[load.path]
      used.callee += load.calls * 2
      return undefined
    },
  })
  return { caller: worker('caller'), callee: worker('callee'), service: 'echo' } as unknown as HeaderPair
}

const pair = pairWith({ callCb: 2, 'callCb with headers': 3, stub: 3, 'stub with headers': 5 })

it('adds up the CPU time of both processes, and compares each variant with the same call without headers', async () => {
  const costs = await measureHeaderCosts(pair, 2)
  expect(costs.map(({ variant, us, ratio }) => [variant.path, us, ratio])).toEqual([
    ['callCb', 4, undefined],
    ['callCb with headers', 5, 1.25],
    ['stub', 5, undefined],
    ['stub with headers', 7, 1.4],
  ])
})

it('reports only the ratios above their target', async () => {
  expect(missedHeaderTargets(await measureHeaderCosts(pair, 1))).toEqual([
    'callCb, two headers: 1.25 times the CPU time of a call without headers; the target is 1.2',
  ])
})
