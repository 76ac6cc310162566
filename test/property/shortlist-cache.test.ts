/**
 * Two callers receive the same random changes of a cluster. One keeps its shortlists, and the other builds every list
 * anew. Both must always select the same instances in the same order.
 */
import { deepStrictEqual } from 'node:assert'
import { expect, test, vi } from 'vitest'
import { randomInt, seededRandom } from '../../src/base/random.ts'
import { makeBootId } from '../../src/registry/records/boot-id.ts'
import type { MemberView } from '../../src/registry/records/effects.ts'
import type { Registry } from '../../src/registry/registry.ts'
import type { SelectionWish } from '../../src/registry/view/selection.ts'
import { ShortlistCache } from '../../src/registry/view/shortlist-cache.ts'
import { broadcastOf, member, newRegistry, pushPull, settle } from '../support/registry/registry-cluster.ts'

const STEPS = 300
const SERVICES = ['users', 'orders', 'mail']
const CRITERIA: SelectionWish[] = [
  { method: 'get' },
  { method: 'put', policy: 'round-robin' },
  { key: 'k', compatibleWith: '1.2.0' },
  { policy: 'nearest', localFirst: false, isAnyZone: true },
  { inZone: 'a', version: '^1' },
  { method: 'put', where: ({ meta }) => meta['tier'] === 1 },
]

/** Returns the registry's private cache. */
function cacheOf(registry: Registry): ShortlistCache {
  const get = vi.spyOn(ShortlistCache.prototype, 'get')
  registry.shortlist('none', {})
  const [cache] = get.mock.contexts
  get.mockRestore()
  return cache as ShortlistCache
}

function select(caller: Registry, service: string, criteria: SelectionWish) {
  return {
    list: caller.shortlist(service, criteria),
    first: caller.firstCandidate(service, criteria),
    order: caller.candidates(service, criteria),
    announced: caller.announced(service, 'get'),
  }
}

test.each([1, 2, 3])('cached selections equal uncached ones while the cluster changes (seed %i)', (seed) => {
  const random = seededRandom(seed)
  const pick = <const T>(...values: T[]): T => values[randomInt(random, values.length)] as T
  let now = 2e12
  const rttMs = (node: string): number => (node.charCodeAt(0) + now) % 5
  const cached = newRegistry('caller', { zone: 'a', rttMs })
  const uncached = newRegistry('caller', { zone: 'a', rttMs })
  const callers = [cached, uncached]
  const disabledCache = cacheOf(uncached)
  const peers = ['p', 'q', 'r', 's'].map((name) => ({ registry: newRegistry(name), view: member(name) }))
  type Peer = (typeof peers)[number]

  /** Applies one random change to each of the registries, which hold the same services. */
  function changeService(...owners: Registry[]): void {
    const service = pick(...SERVICES)
    const meta = { tier: pick(1, 2), padding: pick('', 'x'.repeat(5_000)) }
    const options = { idempotent: true, timeout: pick(100, 200), itemTimeout: undefined, window: undefined }
    const contract = { version: pick('1.0.0', '1.4.0', '2.0.0'), methods: pick(['get'], ['get', 'put']) }
    const weight = pick(0, 1, 3)
    const status = pick('running', 'paused')
    const provide = (owner: Registry): void => {
      owner.withdraw(service, now)
      owner.provide({ service, ...contract, meta, announced: new Map([['get', options]]), status: 'running' }, now)
    }
    const change = pick<typeof provide>(
      provide,
      (owner) => owner.withdraw(service, now),
      (owner) => owner.setMeta(service, meta, now),
      (owner) => owner.setWeight(service, weight, now),
      (owner) => owner.setStatus(service, { status, at: now }),
    )
    for (const owner of owners) {
      if (owner.instancesOf(owner.inspect().node).some((each) => each.service === service)) change(owner)
      else provide(owner)
    }
  }

  function changeMember(peer: Peer, fields: Partial<MemberView>): void {
    peer.view = { ...peer.view, ...fields }
    for (const caller of callers) caller.handleMember(peer.view)
  }

  function gossipChange({ registry }: Peer): void {
    changeService(registry)
    const bytes = broadcastOf(registry.drain())
    const isLost = random() < 0.2
    if (bytes !== undefined && !isLost) for (const caller of callers) caller.handleMessage(bytes)
  }

  function catchUp({ registry }: Peer): void {
    registry.handleMember(member('caller'))
    for (const caller of callers) {
      for (const each of [caller, registry]) each.handleTick()
      pushPull(caller, registry)
      settle([caller, registry])
    }
  }

  function restart(peer: Peer): void {
    const bootId = makeBootId(now, random)
    peer.registry = newRegistry(peer.view.name, { bootId })
    gossipChange(peer)
    changeMember(peer, { bootId, state: 'alive' })
  }

  function changeCaller(): void {
    const bootId = makeBootId(now, random)
    const change = pick<(caller: Registry) => void>(
      (caller) => caller.adoptBootId(bootId),
      (caller) => caller.handleMember(member('caller', { rpcAddress: `caller:${now % 7}` })),
    )
    callers.forEach(change)
  }

  let longest = 0
  for (let step = 0; step < STEPS; step++, now++) {
    pick<(peer: Peer) => void>(
      gossipChange,
      gossipChange,
      catchUp,
      pick(restart, changeCaller),
      () => changeService(...callers),
      (peer) => changeMember(peer, { state: pick('alive', 'suspect') }),
      (peer) => changeMember(peer, { state: pick('alive', 'suspect', 'dead', 'left', 'gone') }),
      (peer) => changeMember(peer, pick({ zone: pick('a', 'b', undefined) }, { rpcAddress: `host:${step}` })),
    )(pick(...peers))
    for (const service of SERVICES) {
      for (const criteria of CRITERIA) {
        const previous = uncached.shortlist(service, criteria)
        disabledCache.invalidate(service)
        const expected = select(uncached, service, criteria)
        if (expected.list === previous) throw new Error('the uncached caller reused a list')
        deepStrictEqual({ step, ...select(cached, service, criteria) }, { step, ...expected })
        longest = Math.max(longest, expected.order.length)
      }
    }
  }
  expect(longest).toBeGreaterThan(2)
})
