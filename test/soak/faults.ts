/**
 * The faults that the soak injects. A fault that affects membership lasts until another node has noticed it, so it
 * takes effect on a machine of any speed. The checker verifies the effects on the traffic.
 */
import { type Random, randomInt, shuffle } from '../../src/base/random.js'
import { pause } from '../support/until.js'
import type { Fault, Version } from './checker.js'
import { type Cluster, HOSTS, LONG_LIVED, REPLACEABLE } from './cluster.js'

type Inject = (cluster: Cluster, random: Random) => Promise<void>

export const INJECT: Record<Fault, Inject> = {
  kill,
  'short freeze': (cluster, random) => freeze(cluster, random, ['suspect', 'dead']),
  'long freeze': (cluster, random) => freeze(cluster, random, ['dead']),
  partition: (cluster, random) => partition(cluster, random, { isOneWay: false }),
  'one-way partition': (cluster, random) => partition(cluster, random, { isOneWay: true }),
  overload,
  renewal: (cluster) => cluster.renewCertificates(),
  'rolling upgrade': (cluster) => deploy(cluster, 'current'),
}

/** Kills a process, and restarts it under the same name and address, as a supervisor does. */
async function kill(cluster: Cluster, random: Random): Promise<void> {
  const host = pick(REPLACEABLE, random)
  const { version, name } = cluster.at(host)
  await cluster.kill(host)
  await cluster.untilSeen(pick(LONG_LIVED, random), host, 'suspect', 'dead')
  await cluster.start(host, version, name)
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

/** Replaces one process at a time, with a graceful shutdown. Skips processes that already run this version. */
export async function deploy(cluster: Cluster, version: Version): Promise<void> {
  for (const host of REPLACEABLE.filter((each) => cluster.at(each).version !== version)) {
    await cluster.request(host, 'leave')
    await cluster.kill(host)
    await cluster.start(host, version)
    await cluster.untilAllAlive()
  }
}

function pick(hosts: readonly number[], random: Random): number {
  return hosts[randomInt(random, hosts.length)]!
}
