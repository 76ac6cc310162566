import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import type { PayloadHandler } from '../../../../src/base/gossip-payload.ts'
import { WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { decodeStream, SwimHarness, TextPayload } from '../../../support/membership/swim-harness.ts'

const SHOAL = { meta: encodeTags({ _b: 'boot-1' }) }

/** A mass start: forty processes have started within one second. */
function massStart(options: { readonly payload?: PayloadHandler; readonly seed?: number } = {}): SwimHarness {
  const h = new SwimHarness({ tags: { _b: 'me' }, config: { pushPullIntervalMs: 1e9 }, ...options })
  for (const name of ['first', ...Array.from({ length: 39 }, (_, i) => `n${i}`)])
    h.receive('a', h.alive(name, 1, SHOAL))
  h.clear()
  return h
}

const asked = (h: SwimHarness): unknown[] =>
  h.exchanges.filter(({ bytes }) => decodeStream(bytes).type === 'pushPull').map(({ to }) => to)

const within = (min: number, max: number): unknown => expect.toSatisfy((value) => value >= min && value <= max)

interface Fetch {
  readonly at: number
  readonly host: string
}

/** Answers every fetch with an empty state, and returns the fetches. `onFetch` is called before each answer. */
function answerFetches(h: SwimHarness, forMs: number, onFetch?: () => void): Fetch[] {
  const fetches: Fetch[] = []
  const startedAt = h.now
  while (h.now - startedAt < forMs) {
    h.advance(25)
    const fetch = h.exchanges.find(({ bytes }) => decodeStream(bytes).type === 'pushPull')
    if (fetch === undefined) continue
    fetches.push({ at: h.now - startedAt, host: fetch.to.host })
    h.clear()
    onFetch?.()
    h.answer(fetch, { type: 'pushPull', join: false, nodes: [], userState: EMPTY_BYTES })
  }
  return fetches
}

it('during a mass start, a node fetches the state soon, and from one member at a time', () => {
  const h = massStart()
  h.advance(800)
  expect(asked(h)).toHaveLength(1)
  h.receive('a', h.alive('last', 1, SHOAL))
  h.advance(3_000)
  expect(asked(h)).toHaveLength(1)
})

it.each([
  { others: 'only shoal nodes', memberlistNodes: 0 },
  { others: 'a memberlist node', memberlistNodes: 1 },
])(
  'a node that becomes slow after the last start fetches the state, in a cluster with $others',
  ({ memberlistNodes }) => {
    const h = new SwimHarness({ tags: { _b: 'me' }, config: { pushPullIntervalMs: 1e9 } })
    for (let i = 0; i < 20; i++) {
      h.answering.add(`n${i}`)
      h.receive('a', h.alive(`n${i}`, 1, i < memberlistNodes ? {} : SHOAL))
    }
    for (let stall = 0; stall < 2; stall++) {
      h.now += 300
      h.swim.handleTimeout(h.now)
    }
    h.collect()
    h.clear()
    const fetches = answerFetches(h, 90_000)
    expect(fetches[0]?.at).toBeLessThan(800)
    expect(fetches.at(-1)?.at).toBeLessThan(25_000)
  },
)

it('a final fetch that outlasts the mass start does not start another series of fetches', () => {
  const runs = Array.from({ length: 100 }, (_, seed) => {
    const h = massStart({ seed })
    const starting = h.swim.members().slice(1, 10)
    const nodes = starting.map(({ name }) => h.pushNode(name, WIRE_STATE.alive, 1, SHOAL.meta))
    for (const { name } of h.swim.members()) h.answering.add(name)
    let fetches = 0
    while (h.now < 90_000) {
      h.advance(25)
      const fetch = h.exchanges.find(({ bytes }) => decodeStream(bytes).type === 'pushPull')
      if (fetch === undefined) continue
      h.clear()
      const isFinal = ++fetches >= 5
      h.advance(isFinal ? 1_500 : 600)
      // A late list of starting members prolongs the mass start, sometimes until the fifth and final fetch begins.
      h.answer(fetch, { type: 'pushPull', join: false, nodes: isFinal ? [] : nodes, userState: EMPTY_BYTES })
    }
    return fetches
  })
  expect(new Set(runs)).toEqual(new Set([5]))
})

it('the fetch is repeated at random members with jittered exponential backoff, and then stops', () => {
  const fetches = answerFetches(massStart(), 45_000)
  const delays = fetches.map(({ at }, i) => at - (fetches[i - 1]?.at ?? 0))
  expect(delays).toEqual([500, 1_000, 2_000, 4_000, 8_000].map((ms) => within(0.5 * ms - 25, 1.5 * ms + 25)))
  expect(new Set(fetches.map(({ host }) => host)).size).toBeGreaterThan(2)
})

it('the pause becomes longer than the fetches after two slow fetches, but not after one', () => {
  const h = massStart()
  const [first, second, third] = answerFetches(h, 12_000, () => h.advance(800))
  expect(second!.at - first!.at - 800).toEqual(within(475, 1_525))
  expect(third!.at - second!.at - 800).toEqual(within(1_600, 4_800))
})

it('fetches that bring new user state keep the pauses short, but steady updates do not prolong them forever', () => {
  let merges = 0
  const h = massStart({ payload: Object.assign(new TextPayload(), { mergeCount: () => merges }) })
  const fetches = answerFetches(h, 60_000, () => merges++)
  expect(fetches.filter(({ at }) => at < 6_000).length).toBeGreaterThan(5)
  expect(fetches.at(-1)?.at).toBeLessThan(40_000)
})

it('during a mass start, a node starts no other push/pull and sends no best-effort messages', () => {
  const h = massStart()
  h.clear()
  h.swim.syncWith('n3', h.now)
  h.swim.send('n3', EMPTY_BYTES, h.now, true)
  h.collect()
  expect([...h.exchanges, ...h.packets]).toEqual([])
  h.advance(60_000)
  h.clear()
  h.swim.syncWith('n3', h.now)
  h.collect()
  expect(h.exchanges).toHaveLength(1)
})

it('during a mass start, a node fetches records only from a member that booted later, and no member list', () => {
  let request: Uint8Array | undefined
  const partial = { request: () => request, reply: () => undefined, merge: () => {} }
  const h = massStart({ payload: Object.assign(new TextPayload(), { partial }) })
  h.advance(3_000)
  h.receive('a', h.alive('late', Math.floor(h.now / 1_000), SHOAL))
  const syncWithBoth = (): unknown[] => {
    h.clear()
    for (const name of ['n3', 'late']) h.swim.syncWith(name, h.now)
    h.collect()
    return h.exchanges.map(({ to }) => to)
  }
  expect(syncWithBoth()).toEqual([])
  request = Uint8Array.of(1)
  expect(syncWithBoth()).toEqual([h.address('late')])
})

it('fetched members are gossiped only if the cluster has a memberlist node, which does no bulk sync', () => {
  const gossiped = (h: SwimHarness): boolean => {
    const reply = h.pushNode('fetched', WIRE_STATE.alive, 1, SHOAL.meta)
    h.clear()
    h.advance(1_100)
    const fetch = h.exchanges.find(({ bytes }) => decodeStream(bytes).type === 'pushPull')!
    h.answer(fetch, { type: 'pushPull', join: false, nodes: [reply], userState: EMPTY_BYTES })
    expect(h.swim.member('fetched')?.state).toBe('alive')
    h.advance(2_000)
    return h.sent('alive').some(({ message }) => message.node === 'fetched')
  }
  expect(gossiped(massStart())).toBe(false)
  const mixed = massStart()
  mixed.receive('a', mixed.alive('agent', 1))
  expect(gossiped(mixed)).toBe(true)
})
