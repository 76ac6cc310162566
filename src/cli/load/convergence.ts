/** Joins the cluster as an additional node, and measures how soon the other nodes see it join and leave. */
import { randomBytes } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { type HostPort, tryParseHostPort } from '../../base/address.ts'
import { systemClock } from '../../base/clock.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import type { Member } from '../../membership/index.ts'
import type { Environment } from '../../node/options/environment.ts'
import type { ShoalNode } from '../../node/shoal-node.ts'
import { CliError } from '../cli-error.ts'
import { joinCluster } from '../join-cluster.ts'
import type { Settings } from '../settings.ts'

/** Convergence is measured by polling member lists, which are large in a large cluster. */
export const POLLING = { nodesMax: 16, pauseMs: 10, limitMs: 30_000 } as const

export function joinAsProbe(client: ClusterClient, settings: Settings, env: Environment): Promise<ShoalNode> {
  return joinCluster(client, { ...settings, name: settings.name ?? `bench-${randomBytes(4).toString('hex')}` }, env)
}

export async function measureJoin(
  client: ClusterClient,
  settings: Settings,
  env: Environment,
  signal: AbortSignal,
): Promise<{ readonly joinMs: number; readonly leaveMs: number }> {
  const startedAt = systemClock.monotonicMs()
  await using node = await joinAsProbe(client, settings, env)
  await untilSeen(client, settings, { node: node.name, isAlive: true, signal })
  const joinedAt = systemClock.monotonicMs()
  const [leftAt] = await Promise.all([
    untilSeen(client, settings, { node: node.name, isAlive: false, signal }).then(systemClock.monotonicMs),
    node.leave(),
  ])
  return { joinMs: joinedAt - startedAt, leaveMs: leftAt - joinedAt }
}

/** Resolves when a sample of the nodes lists the node as alive, or no longer does. Throws a CliError after 30 s. */
export async function untilSeen(
  client: ClusterClient,
  settings: Settings,
  { node, isAlive, signal }: { readonly node: string; readonly isAlive: boolean; readonly signal: AbortSignal },
): Promise<void> {
  const limitAt = systemClock.monotonicMs() + POLLING.limitMs
  const poll = async (observer: Member): Promise<void> => {
    while (((await viewOf(client, settings, observer)).get(node) === 'alive') !== isAlive) {
      if (systemClock.monotonicMs() > limitAt)
        throw new CliError('failed', `${observer.name} did not notice within ${POLLING.limitMs / 1_000} s`)
      await pause(POLLING.pauseMs, undefined, { signal })
    }
  }
  const observers = client.live.filter(({ name, state }) => name !== node && state === 'alive')
  await Promise.all(observers.slice(0, POLLING.nodesMax).map(poll))
}

/** Returns the state of each member, as the observer lists it. */
export async function viewOf(
  { gossip }: ClusterClient,
  { timeoutMs }: Settings,
  { address }: Member,
): Promise<Map<string, string>> {
  const { members } = await gossip.fetchState(tryParseHostPort(address) as HostPort, timeoutMs)
  return new Map(members.map(({ name, state }) => [name, state]))
}
