/**
 * The faults that the soak injects. A fault that affects membership lasts until another node has noticed it, so it
 * takes effect on a machine of any speed. The checker verifies the effects on the traffic.
 */
import { type Random, randomInt, shuffle } from '../../src/base/random.ts'
import { pause } from '../support/until.ts'
import type { Fault } from './checker.ts'
import { type Cluster, HOSTS, LONG_LIVED, REPLACEABLE, type Release } from './cluster.ts'

type Inject = (cluster: Cluster, random: Random) => Promise<void>

export const INJECT: Record<Fault, Inject> = {
  kill,
  'short freeze': (cluster, random) => freeze(cluster, random, ['suspect', 'dead']),
  'long freeze': (cluster, random) => freeze(cluster, random, ['dead']),
  partition: (cluster, random) => partition(cluster, random, { isOneWay: false }),
  'one-way partition': (cluster, random) => partition(cluster, random, { isOneWay: true }),
  overload,
  renewal: (cluster) => cluster.renewCertificates(),
  'rolling upgrade': upgrade,
}

/** Kills a process, and restarts it under the same name and address, as a supervisor does. */
async function kill(cluster: Cluster, random: Random): Promise<void> {
  const host = pick(REPLACEABLE, random)
  const { release, name } = cluster.at(host)
  await cluster.kill(host)
  await cluster.untilSeen(pick(LONG_LIVED, random), host, 'suspect', 'dead')
  await cluster.start(host, release, name)
}

/** Suspends any process until another node sees it in one of these states. */
async function freeze(cluster: Cluster, random: Random, states: readonly string[]): Promise<void> {
  const [host, observer] = shuffle([...HOSTS], random) as [number, number]
  cluster.at(host).child.signal('SIGSTOP')
  await cluster.untilSeen(observer, host, ...states)
  cluster.at(host).child.signal('SIGCONT')
}

/** Isolates a minority of the hosts. In a one-way partition, packets still reach the isolated hosts, but none come back. */
async function partition(cluster: Cluster, random: Random, { isOneWay }: { isOneWay: boolean }): Promise<void> {
  const majority = shuffle([...HOSTS], random)
  const minority = majority.splice(0, 1 + randomInt(random, Math.ceil(HOSTS.length / 2) - 1))
  const extraMs = randomInt(random, 8_000)
  cluster.network.block(minority, majority)
  if (!isOneWay) cluster.network.block(majority, minority)
  await cluster.untilSeen(majority[0]!, minority[0]!, 'dead')
  await pause(extraMs)
  cluster.network.heal()
}

/** Overloads all services, and kills a process while their queues are full. */
async function overload(cluster: Cluster, random: Random): Promise<void> {
  await Promise.all(HOSTS.map((host) => cluster.request(host, 'setOverload', true)))
  await pause(12_000)
  await kill(cluster, random)
  await Promise.all(HOSTS.map((host) => cluster.request(host, 'setOverload', false)))
}

/** Upgrades shoal, and adds the wallets in a second deploy. The kill makes each round lose a provider of wallets. */
async function upgrade(cluster: Cluster, random: Random): Promise<void> {
  await deploy(cluster, 'current')
  await deploy(cluster, 'current with wallets')
  await kill(cluster, random)
}

/** Replaces one process at a time, with a graceful shutdown. Skips processes that already run this release. */
export async function deploy(cluster: Cluster, release: Release): Promise<void> {
  for (const host of REPLACEABLE.filter((each) => cluster.at(each).release !== release)) {
    await cluster.request(host, 'leave')
    await cluster.kill(host)
    await cluster.start(host, release)
    await cluster.untilAllAlive()
  }
}

function pick(hosts: readonly number[], random: Random): number {
  return hosts[randomInt(random, hosts.length)]!
}
