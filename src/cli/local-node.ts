/**
 * Finds the node that `--local` means: the node on this machine that matches `SHOAL_BIND`, `SHOAL_NAME` and `--pid`, as
 * far as they are set. A stop hook must never drain a neighbour, so the search fails unless exactly one node matches.
 */
import { formatHostPort, tryParseHostPort } from '../base/address.ts'
import { messageOf } from '../base/names.ts'
import { addressesIn, type HostPortRange, parseBind } from '../base/port-range.ts'
import type { ClusterClient } from '../client/cluster-client.ts'
import { isLocalAddress, isWildcard, type Member, resolveBind } from '../membership/index.ts'
import { type Environment, settingFrom } from '../node/options/environment.ts'
import { CliError } from './cli-error.ts'
import { connectClient } from './connect-client.ts'
import { callControl, formatFailure, mapNodes } from './control-client.ts'
import { GOSSIP_PORT, type Settings } from './settings.ts'
import { formatNames } from './text.ts'

interface LocalNode {
  /** The caller must close this client. */
  readonly client: ClusterClient
  readonly node: string
}

interface Connection {
  readonly client: ClusterClient
  /** Whether the client has contacted the address in `SHOAL_BIND`, and not a seed. */
  readonly isDirect: boolean
}

/** Throws a CliError unless exactly one live node matches. */
export async function findLocalNode(settings: Settings, env: Environment, pid?: number): Promise<LocalNode> {
  const bindText = settingFrom(env, 'SHOAL_BIND') || undefined
  const name = settingFrom(env, 'SHOAL_NAME') || undefined
  const bind = bindText === undefined ? undefined : await localBind(bindText)
  const { client, isDirect } = await connect(settings, bind)
  try {
    // A node behind NAT advertises an address that this machine does not have, but it answers at its bind address.
    const hasAnswered = (member: Member): boolean => isDirect && member.name === client.source.name
    const local = client.live.filter((member) => hasAnswered(member) || listensAt(member, undefined))
    const candidates = local
      .filter((member) => hasAnswered(member) || listensAt(member, bind))
      .map((member) => member.name)
      .filter((each) => matchesName(each, name, pid))
    const [node, ...others] = pid === undefined ? candidates : await nodesOfProcess(client, settings, candidates, pid)
    if (node !== undefined && others.length === 0) return { client, node }
    const criteria = [
      ...(bindText === undefined ? [] : [`SHOAL_BIND=${bindText}`]),
      ...(name === undefined ? [] : [`SHOAL_NAME=${name}`]),
      ...(pid === undefined ? [] : [`--pid ${pid}`]),
    ]
    const problem = node === undefined ? noMatch(local, criteria) : severalMatches([node, ...others], criteria)
    throw new CliError('failed', `${problem} (nothing was changed)`)
  } catch (error) {
    await client.close()
    throw error
  }
}

/** Resolves the host to an IP address. Throws a CliError if the address is invalid or belongs to another machine. */
export async function localBind(text: string): Promise<HostPortRange> {
  let bind: HostPortRange
  try {
    const parsed = parseBind('SHOAL_BIND', text, GOSSIP_PORT)
    bind = { ...parsed, ...(await resolveBind(parsed, 'SHOAL_BIND')) }
  } catch (error) {
    throw new CliError('usage', messageOf(error, 'SHOAL_BIND is invalid'))
  }
  if (isWildcard(bind.host) || isLocalAddress(bind.host)) return bind
  throw new CliError(
    'usage',
    `SHOAL_BIND '${text}' is not an address of this machine: name the node instead of --local`,
  )
}

/** Prefers the bind address to the seeds, so that a stop hook also works while the seeds or DNS are down. */
async function connect(settings: Settings, bind: HostPortRange | undefined): Promise<Connection> {
  if (bind !== undefined && bind.port !== 0) {
    const host = isWildcard(bind.host) ? '127.0.0.1' : bind.host
    const seeds = addressesIn({ ...bind, host }).map(formatHostPort)
    try {
      return { client: await connectClient({ ...settings, seeds }), isDirect: true }
    } catch (error) {
      // The option `allow` can make a node refuse loopback connections, although the seeds know the node.
      if (!isWildcard(bind.host)) throw error
    }
  }
  return { client: await connectClient(settings), isDirect: false }
}

/** Whether the member advertises an address of this machine that `bind`, if there is one, includes. */
export function listensAt({ address }: Pick<Member, 'address'>, bind: HostPortRange | undefined): boolean {
  const at = tryParseHostPort(address)
  if (at === undefined || !isLocalAddress(at.host)) return false
  if (bind === undefined) return true
  const { host, port, lastPort = port } = bind
  return (isWildcard(host) || host === at.host) && (port === 0 || (at.port >= port && at.port <= lastPort))
}

/**
 * Whether a node's name fits `SHOAL_NAME`. Workers that share a range of ports add a random suffix to that name. Such a
 * name fits only together with `--pid`, because it could otherwise be the name of a neighbour.
 */
export function matchesName(node: string, name: string | undefined, pid: number | undefined): boolean {
  return name === undefined || node === name || (pid !== undefined && node.startsWith(`${name}-`))
}

/** Asks each node for its process ID. Throws a CliError if none matches and some node has not reported its ID. */
async function nodesOfProcess(
  client: ClusterClient,
  { timeoutMs }: Settings,
  nodes: readonly string[],
  pid: number,
): Promise<string[]> {
  const connection = { rpc: await client.rpc(), timeoutMs }
  const results = await mapNodes(nodes, (node) => callControl(connection, node, ['drainState']))
  const matching = results.filter(({ value }) => value?.pid === pid).map(({ node }) => node)
  const failed = results.find(({ error }) => error !== undefined)
  if (matching.length > 0 || failed?.error === undefined) return matching
  const cause = formatFailure(failed.error)
  throw new CliError('failed', `cannot read the process ID of '${failed.node}': ${cause} (nothing was changed)`)
}

function noMatch(local: readonly Member[], criteria: readonly string[]): string {
  if (local.length === 0)
    return 'no live node advertises an address of this machine: if the node is behind NAT, set SHOAL_BIND to its bind address'
  const nodes = formatNames(local.map(({ name, address }) => `${name} at ${address}`))
  return `no live node on this machine matches ${criteria.join(' and ')}; these nodes run here: ${nodes}`
}

function severalMatches(nodes: string[], criteria: readonly string[]): string {
  const matching = criteria.length === 0 ? '' : ` and match ${criteria.join(' and ')}`
  const remedy = "choose one with --pid, with SHOAL_NAME, or with the node's port in SHOAL_BIND"
  return `${nodes.length} nodes run on this machine${matching}: ${formatNames(nodes.sort())}; ${remedy}`
}
