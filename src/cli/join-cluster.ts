/** Creates a temporary cluster member for `publish` and `listen`, because only members exchange events. */

import { formatHostPort, tryParseHostPort } from '../base/address.js'
import { systemRuntime } from '../base/runtime.js'
import type { ClusterClient } from '../client/cluster-client.js'
import { isLoopback } from '../membership/index.js'
import { startNode } from '../node/create-node.js'
import { NODE_MODULE } from '../node/diagnostics/stats-service.js'
import type { NodeOptions } from '../node/options/options.js'
import type { ShoalNode } from '../node/shoal-node.js'
import type { Middleware } from '../rpc/index.js'
import { CliError } from './cli-error.js'
import { readTls } from './rpc-client.js'
import type { Settings } from './settings.js'

/**
 * Declines the held events and the job IDs of leaving nodes, because a command can exit at any time and has no
 * dead-letter hook. The replies are those of a node without free capacity, so a leaving node of any version tries the
 * next member.
 */
const declineHandOvers: Middleware = ({ service, method }, next) => {
  if (service === 'shoal.events' && (method === 'canAdopt' || method === 'adopt')) return 0
  return service === NODE_MODULE && method === 'handOver' ? false : next()
}

/** Joins the cluster through the node that has already answered. Throws a CliError if a live node has the name. */
export async function joinCluster(
  { source, live }: ClusterClient,
  { cluster, keys, name, tls }: Settings,
): Promise<ShoalNode> {
  if (live.some((member) => member.name === name))
    throw new CliError(
      'usage',
      `this command joins the cluster, and a node named '${name}' is already running: choose another name with --name or SHOAL_CERT_NAME, and with mTLS use a certificate for that name`,
    )
  const host = tryParseHostPort(source.address)?.host ?? ''
  const options: NodeOptions = {
    cluster,
    seeds: [source.address],
    requireSeed: true,
    use: [declineHandOvers],
    ...(keys === undefined ? {} : { keys }),
    ...(name === undefined ? {} : { name }),
    ...(tls === undefined ? {} : { rpc: { tls: await readTls(tls) } }),
    // A cluster on loopback does not need this node to be reachable from other hosts.
    bind: isLoopback(host) ? formatHostPort({ host, port: 0 }) : host.includes(':') ? '[::]:0' : '0.0.0.0:0',
  }
  // Unlike createNode, this ignores the variables that describe an application's node, such as SHOAL_NAME.
  return startNode(options, systemRuntime)
}
