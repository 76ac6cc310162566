/**
 * Helpers for testing registries without a network. Each test decides which messages arrive, in which order, and when
 * two registries run a push/pull.
 */
import { createHash } from 'node:crypto'
import { EMPTY_BYTES } from '../../../src/base/bytes.ts'
import { seededRandom } from '../../../src/base/random.ts'
import { decodeMessage } from '../../../src/registry/records/codec.ts'
import type { MemberView, RegistryEffect } from '../../../src/registry/records/effects.ts'
import type { RecordSet } from '../../../src/registry/records/messages.ts'
import { Registry } from '../../../src/registry/registry.ts'
import type { RegistryOptions } from '../../../src/registry/registry-options.ts'

export const BOOT_1 = '0190000000010000aaaa'
export const BOOT_2 = '0190000000020000bbbb'
export const BOOT_3 = '0190000000030000cccc'

export function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

export function newRegistry(node: string, options: Partial<RegistryOptions> = {}): Registry {
  return new Registry({ node, bootId: BOOT_1, rpcAddress: `${node}:1`, random: seededRandom(1), sha256, ...options })
}

export function member(name: string, fields: Partial<MemberView> = {}): MemberView {
  return { name, bootId: BOOT_1, state: 'alive', rpcAddress: `${name}:1`, ...fields }
}

/** Creates registries that see each other as alive. */
export function newCluster(...names: string[]): Registry[] {
  const all = names.map((name) => newRegistry(name))
  for (const registry of all) for (const name of names) registry.handleMember(member(name))
  return all
}

/** Returns the bytes of the broadcast among the effects, if there is one. */
export function broadcastOf(effects: readonly RegistryEffect[]): Uint8Array | undefined {
  for (const effect of effects) if (effect.type === 'broadcast') return effect.broadcast.bytes
  return undefined
}

export function takeBroadcast(registry: Registry): Uint8Array {
  const bytes = broadcastOf(registry.drain())
  if (bytes === undefined) throw new Error('nothing to gossip')
  return bytes
}

/** Drains the registry, and formats its events as `type node/service` and its push/pull requests as `sync node`. */
export function takeEvents(registry: Registry): string[] {
  return registry.drain().flatMap((effect) => {
    if (effect.type === 'sync') return [`sync ${effect.node}`]
    if (effect.type === 'broadcast' || effect.type === 'send') return []
    const { type, instance } = effect.event
    return [`${type} ${instance.node}/${instance.service}`]
  })
}

/** Runs a complete push/pull between two registries. */
export function pushPull(initiator: Registry, responder: Registry): void {
  const digest = initiator.localState(undefined)
  const answer = responder.localState(digest)
  const early = responder.mergeState(digest)
  if (early !== undefined) throw new Error('a responder has nothing to add')
  const rest = initiator.mergeState(answer)
  if (rest !== undefined) responder.handleMessage(rest)
}

/** Runs the exchange that a `sync` effect causes: a fetch if the initiator has a request, and otherwise a push/pull. */
export function exchange(initiator: Registry, responder: Registry): void {
  const peer = responder.inspect().node
  const request = initiator.partial.request(peer)
  if (request === undefined) pushPull(initiator, responder)
  else initiator.partial.merge(peer, responder.partial.reply(request) ?? EMPTY_BYTES)
}

/**
 * Executes the direct messages and push/pulls of all registries, but no gossip, until none are left. Returns each of
 * them as `a > b kind`.
 */
export function settle(
  cluster: readonly Registry[],
  options: { readonly lost?: (line: string) => boolean } = {},
): string[] {
  const sent: string[] = []
  const byName = new Map(cluster.map((registry) => [registry.inspect().node, registry]))
  for (let isBusy = true; isBusy;) {
    isBusy = false
    for (const registry of cluster) {
      for (const effect of registry.drain()) {
        if (effect.type !== 'send' && effect.type !== 'sync') continue
        isBusy = true
        const kind = effect.type === 'sync' ? 'sync' : decodeMessage(effect.bytes)?.kind
        const line = `${registry.inspect().node} > ${effect.node} ${kind}`
        const to = byName.get(effect.node)
        sent.push(line)
        if (to === undefined || options.lost?.(line) === true) continue
        if (effect.type === 'sync') exchange(registry, to)
        else to.handleMessage(effect.bytes)
      }
    }
  }
  return sent
}

/** Returns all record sets that a registry would share with a peer, sorted for comparison. */
export function recordSetsOf(registry: Registry): RecordSet[] {
  const message = decodeMessage(registry.localState(EMPTY_BYTES))
  if (message?.kind !== 'state') throw new Error('no state')
  return message.sets
    .map((set) => ({ ...set, records: [...set.records].sort((a, b) => (a.service < b.service ? -1 : 1)) }))
    .sort((a, b) => (a.node < b.node ? -1 : 1))
}

/** Returns method names with about this total size, for building a record that does not fit in a packet. */
export function methodsOf(bytes: number): string[] {
  return Array.from({ length: Math.ceil(bytes / 200) }, (_, i) => `${i}`.padStart(200, 'm'))
}

export function provideRunning(registry: Registry, service: string, at = 1_000): void {
  registry.provide({ service, version: '1.0.0', methods: ['get', 'put'], status: 'running' }, at)
}
