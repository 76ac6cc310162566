/**
 * Merge properties of registry messages: the final state depends on which messages arrived, but not on their order or
 * on duplicates.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { EMPTY_BYTES } from '../../../src/base/bytes.ts'
import { seededRandom, shuffle } from '../../../src/base/random.ts'
import { decodeMessage, encodeMessage, encodeMeta } from '../../../src/registry/records/codec.ts'
import type { Registry } from '../../../src/registry/registry.ts'
import { BOOT_1, BOOT_2, member, newRegistry, pushPull, recordSetsOf, takeBroadcast } from './registry-cluster.ts'

type Route = 'message' | 'state'
interface Sent {
  readonly route: Route
  readonly bytes: Uint8Array
}

const script = fc.array(
  fc.record({
    service: fc.nat(3),
    action: fc.constantFrom('toggle', 'status', 'meta', 'large', 'long'),
    wait: fc.constantFrom(1, 20_000),
  }),
  { minLength: 1, maxLength: 12 },
)
type Script = typeof script extends fc.Arbitrary<infer T> ? T : never

/** Runs a script of changes on an owner, and returns every kind of message that could be sent at each revision. */
function sentBy(bootId: string, steps: Script): { owner: Registry; sent: Sent[] } {
  const owner = newRegistry('owner', { bootId })
  const sent: Sent[] = []
  let now = 1_000
  for (const { service, action, wait } of steps) {
    now += wait
    act(owner, `s${service}`, action, now)
    const { node, rev } = owner.inspect()
    sent.push({ route: 'message', bytes: takeBroadcast(owner) })
    sent.push({ route: 'message', bytes: encodeMessage({ kind: 'announce', node, bootId, rev }) })
    sent.push({ route: 'message', bytes: encodeMessage({ kind: 'records', sets: recordSetsOf(owner) }) })
    sent.push({ route: 'state', bytes: owner.localState(undefined) })
    sent.push({ route: 'state', bytes: owner.localState(EMPTY_BYTES) })
    for (const { meta } of owner.instancesOf('owner')) {
      sent.push({ route: 'message', bytes: encodeMessage({ kind: 'bodies', bodies: [encodeMeta(meta)] }) })
    }
  }
  return { owner, sent }
}

function act(owner: Registry, service: string, action: Script[number]['action'], now: number): void {
  const present = owner.instancesOf('owner').find((each) => each.service === service)
  if (present === undefined) owner.provide({ service, status: 'running' }, now)
  else if (action === 'toggle') owner.withdraw(service, now)
  else if (action === 'meta') owner.setMeta(service, { now }, now)
  else if (action === 'large') owner.setMeta(service, { text: 'x'.repeat(700), now }, now)
  else if (action === 'long')
    owner.setStatus(service, { status: 'failed', reason: `€${now}`.padEnd(900, '€'), at: now })
  else owner.setStatus(service, { status: present.status === 'running' ? 'paused' : 'running', at: now })
}

function receiver(bootId: string): Registry {
  const registry = newRegistry('receiver')
  registry.handleMember(member('owner', { bootId }))
  return registry
}

function deliver(registry: Registry, sent: readonly Sent[]): Registry {
  for (const { route, bytes } of sent) {
    if (route === 'state') registry.mergeState(bytes)
    else registry.handleMessage(bytes)
    registry.drain()
  }
  return registry
}

/** Returns the registry's state as users and peers can observe it. */
function observableState(registry: Registry): unknown {
  return {
    holdings: recordSetsOf(registry),
    shown: registry.instancesOf('owner').sort((a, b) => (a.service < b.service ? -1 : 1)),
  }
}

/**
 * Returns the observable state after delivering the owner's large metadata, which the registry would fetch again if it
 * had arrived too early.
 */
function stateWithMetadata(registry: Registry, owner: Registry): unknown {
  for (const { meta } of owner.instancesOf('owner')) {
    registry.handleMessage(encodeMessage({ kind: 'bodies', bodies: [encodeMeta(meta)] }))
  }
  return observableState(registry)
}

/** Defines the tests. `scale` multiplies the number of generated cases. */
export function describeMergeProperties(scale: number): void {
  describe('merging messages of every kind', () => {
    test('gives the same state for any order and any duplicates, if a full record set is among the messages', async () => {
      await fc.assert(
        fc.property(script, script, fc.integer(), (first, second, seed) => {
          const boots = [sentBy(BOOT_1, first), sentBy(BOOT_2, second)] as const
          const random = seededRandom(seed)
          for (const [shown, boot] of [
            [BOOT_1, boots[0]],
            [BOOT_2, boots[1]],
          ] as const) {
            const last: Sent = { route: 'state', bytes: boot.owner.localState(EMPTY_BYTES) }
            const all = [...boots[0].sent, ...boots[1].sent, last]
            const one = deliver(receiver(shown), shuffle([...all], random))
            const other = deliver(receiver(shown), shuffle([...all, ...all], random))
            expect(stateWithMetadata(one, boot.owner)).toEqual(stateWithMetadata(other, boot.owner))
            expect(recordSetsOf(one)).toEqual(recordSetsOf(boot.owner))
          }
        }),
        { numRuns: 8 * scale },
      )
    })

    test('is idempotent: a duplicate message changes no state and emits no event', async () => {
      await fc.assert(
        fc.property(script, fc.integer(), (steps, seed) => {
          const { sent } = sentBy(BOOT_1, steps)
          const b = receiver(BOOT_1)
          for (const each of shuffle([...sent], seededRandom(seed))) {
            deliver(b, [each])
            const before = observableState(b)
            if (each.route === 'state') b.mergeState(each.bytes)
            else b.handleMessage(each.bytes)
            expect(b.drain().filter((effect) => effect.type === 'event')).toEqual([])
            expect(observableState(b)).toEqual(before)
          }
        }),
        { numRuns: 12 * scale },
      )
    })

    test('never lowers the revision, and always shows a state that the owner once had', async () => {
      await fc.assert(
        fc.property(script, fc.integer(), (steps, seed) => {
          const owner = newRegistry('owner')
          const truth = new Map<number, { held: unknown; metas: Map<string, unknown> }>()
          const sent: Sent[] = []
          let now = 1_000
          for (const { service, action, wait } of steps) {
            now += wait
            act(owner, `s${service}`, action, now)
            const instances = owner.instancesOf('owner')
            const metas = new Map(instances.map(({ service: name, meta }) => [name, meta]))
            truth.set(owner.inspect().rev, { held: recordSetsOf(owner), metas })
            sent.push(
              { route: 'message', bytes: takeBroadcast(owner) },
              { route: 'state', bytes: owner.localState(EMPTY_BYTES) },
            )
            for (const { meta } of instances)
              sent.push({ route: 'message', bytes: encodeMessage({ kind: 'bodies', bodies: [encodeMeta(meta)] }) })
          }
          const b = receiver(BOOT_1)
          let last = 0
          const random = seededRandom(seed)
          for (const each of shuffle([...sent, ...sent], random).filter(() => random() < 0.8)) {
            deliver(b, [each])
            const rev = recordSetsOf(b).find((set) => set.node === 'owner')?.rev ?? 0
            expect(rev).toBeGreaterThanOrEqual(last)
            last = rev
            if (rev > 0) expect(recordSetsOf(b)).toEqual(truth.get(rev)?.held)
            for (const { service, meta, metaPending } of b.instancesOf('owner')) {
              const earlier = [...truth].filter(([at]) => at < rev).map(([, { metas }]) => metas.get(service))
              expect(metaPending ? [{}, ...earlier] : [truth.get(rev)?.metas.get(service)]).toContainEqual(meta)
            }
          }
        }),
        { numRuns: 12 * scale },
      )
    })

    test('emits one event per change, so that a listener can reconstruct the list of instances', async () => {
      const states = fc.array(fc.constantFrom('alive', 'suspect', 'dead', 'left'), { minLength: 1 })
      await fc.assert(
        fc.property(script, fc.integer(), states, (steps, seed, walk) => {
          const b = receiver(BOOT_1)
          const listed = new Map<string, unknown>()
          for (const [i, { route, bytes }] of shuffle(sentBy(BOOT_1, steps).sent, seededRandom(seed)).entries()) {
            if (route === 'state') b.mergeState(bytes)
            else b.handleMessage(bytes)
            b.handleMember(member('owner', { state: walk[i % walk.length] ?? 'alive' }))
            for (const effect of b.drain()) {
              if (effect.type !== 'event') continue
              const { type, instance } = effect.event
              expect(type).toBe(type === 'down' ? 'down' : listed.has(instance.service) ? 'update' : 'up')
              if (type === 'down') expect(listed.delete(instance.service)).toBe(true)
              else listed.set(instance.service, instance)
            }
            const now = b.instancesOf('owner').filter(({ status }) => status === 'running')
            expect(new Map(now.map((each) => [each.service, each]))).toEqual(listed)
            for (const each of now) expect(b.getInstances(each.service)).toEqual([each])
          }
        }),
        { numRuns: 25 * scale },
      )
    })

    test('is tested with every kind of message that carries state', () => {
      const steps: Script = [
        { service: 0, action: 'toggle', wait: 1 },
        { service: 0, action: 'large', wait: 1 },
        { service: 1, action: 'toggle', wait: 20_000 },
      ]
      const { owner, sent } = sentBy(BOOT_1, steps)
      const kinds = new Set(sent.map(({ bytes }) => decodeMessage(bytes)?.kind))
      expect([...kinds].sort()).toEqual(['announce', 'bodies', 'change', 'digest', 'records', 'state'])
      const b = receiver(BOOT_1)
      pushPull(b, owner)
      expect(recordSetsOf(b)).toEqual(recordSetsOf(owner))
    })
  })
}
