/** Creates a temporary cluster member, for `bench --join` and because only members exchange events. */

import { formatHostPort, tryParseHostPort } from '../base/address.ts'
import { NODE_MODULE } from '../base/names.ts'
import { parseBind } from '../base/port-range.ts'
import { systemRuntime } from '../base/runtime.ts'
import type { ClusterClient } from '../client/cluster-client.ts'
import { isLoopback } from '../membership/index.ts'
import { startNode } from '../node/create-node.ts'
import { type Environment, settingFrom } from '../node/options/environment.ts'
import type { NodeOptions } from '../node/options/options.ts'
import { sharedVariables } from '../node/options/process-environment.ts'
import type { ShoalNode } from '../node/shoal-node.ts'
import type { Middleware } from '../rpc/index.ts'
import { CliError } from './cli-error.ts'
import { readTls } from './rpc-client.ts'
import type { Settings } from './settings.ts'

const OF_APPLICATION = /^SHOAL_(NAME|SNAPSHOT|UP_NODE|HEALTH_\w+)$/

/**
 * Declines the held events and the job IDs of leaving nodes, because a command can exit at any time and has no
 * dead-letter hook. The replies are those of a node without free capacity, so a leaving node of any version tries the
 * next member.
 */
const declineHandOvers: Middleware = ({ service, method }, next) => {
  if (service === 'shoal.events' && (method === 'canAdopt' || method === 'adopt')) return 0
  return service === NODE_MODULE && method === 'handOver' ? false : next()
}

/**
 * Joins the cluster through the node that has already answered. Throws a CliError if a live node has the name. `env` may
 * be the environment of an application's node, whose name, files and ports this node does not use.
 */
export async function joinCluster(
  { source, live }: ClusterClient,
  { cluster, keys, name, tls }: Settings,
  env: Environment = sharedVariables(),
): Promise<ShoalNode> {
  if (live.some((member) => member.name === name))
    throw new CliError(
      'usage',
      `this command joins the cluster, and a node named '${name}' is already running: choose another name with --name or SHOAL_CERT_NAME, and with mTLS use a certificate for that name`,
    )
  // Inside a pod, the seed may be a loopback address of a node that advertises another address.
  const { address } = live.find((member) => member.name === source.name) ?? source
  const host = tryParseHostPort(address)?.host ?? ''
  const options: NodeOptions = {
    cluster,
    seeds: [source.address],
    requireSeed: true,
    use: [declineHandOvers],
    // A seed has answered without keys, so the cluster is not encrypted.
    ...(keys === undefined ? { insecure: true } : { keys }),
    ...(name === undefined ? {} : { name }),
    ...(tls === undefined ? {} : { rpc: { tls: readTls(tls) } }),
  }
  // A cluster on loopback does not need this node to be reachable from other hosts.
  const bindHost = hostIn(env, 'SHOAL_BIND') ?? (isLoopback(host) ? host : host.includes(':') ? '::' : '0.0.0.0')
  const rpcHost = hostIn(env, 'SHOAL_RPC_BIND')
  return startNode(options, systemRuntime, {
    ...Object.fromEntries(Object.entries(env).filter(([variable]) => !OF_APPLICATION.test(variable))),
    SHOAL_BIND: formatHostPort({ host: bindHost, port: 0 }),
    SHOAL_RPC_BIND: rpcHost && formatHostPort({ host: rpcHost, port: 0 }),
    SHOAL_ADVERTISE: hostIn(env, 'SHOAL_ADVERTISE'),
    SHOAL_RPC_ADVERTISE: hostIn(env, 'SHOAL_RPC_ADVERTISE'),
  })
}

function hostIn(env: Environment, variable: string): string | undefined {
  const text = settingFrom(env, variable)
  return text ? parseBind(variable, text, 0).host : undefined
}
