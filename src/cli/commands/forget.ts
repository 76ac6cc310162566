/**
 * The `forget` command removes a dead member from the member list of every node, but only after each node has confirmed
 * that the member is not alive.
 */
import { tryParseHostPort } from '../../base/address.ts'
import { isLive } from '../../membership/core/member.ts'
import type { MemberState } from '../../membership/index.ts'
import { CliError } from '../cli-error.ts'
import { type Context, callControl, formatFailure, mapNodes, type NodeResult } from '../control-client.ts'
import { formatNames, jsonLine, pluralize, printTable } from '../text.ts'

type StateResult = NodeResult<MemberState | null>

/** Throws a CliError if the member is alive or unknown, or if a node may still list it afterwards. */
export async function forget(action: Context, member: string): Promise<void> {
  const { client, screen, settings } = action
  const connection = { ...settings, rpc: await client.rpc() }
  const nodes = client.live.map(({ name }) => name).filter((name) => name !== member)
  screen.note(`asking ${pluralize(nodes.length, 'node')} to forget '${member}', if none of them sees it alive`)
  const before = await mapNodes(nodes, (node) => callControl(connection, node, ['memberState', member]))
  const isListedLive = client.members.some((each) => each.name === member && isLive(each))
  const objection = refusalOf(action, member, before, isListedLive) ?? (await probeMember(action, member))
  const refusal = screen.signal.aborted ? 'interrupted' : objection
  if (refusal !== undefined) {
    printResults(action, member, before, undefined)
    throw new CliError('failed', `nothing was changed: ${refusal}`)
  }
  const after = await mapNodes(nodes, (node) => callControl(connection, node, ['forget', member]))
  printResults(action, member, before, after)
  const kept = after.filter(({ value }) => value !== null).map(({ node }) => node)
  if (kept.length > 0) throw new CliError('failed', `'${member}' may still be listed by ${formatNames(kept)}`)
  screen.note(`'${member}' is forgotten; a process of that name can join again`)
}

function refusalOf(
  { settings }: Context,
  member: string,
  seen: readonly StateResult[],
  isListedLive: boolean,
): string | undefined {
  if (isListedLive || seen.some(({ value }) => value === 'alive' || value === 'suspect'))
    return `'${member}' is alive or suspect; stop its process, and wait until it is dead or has left`
  const unanswered = seen.filter(({ error }) => error !== undefined).map(({ node }) => node)
  if (unanswered.length > 0) return `${formatNames(unanswered)} did not report whether '${member}' is alive`
  if (seen.some(({ value }) => value !== null)) return undefined
  return `no node lists '${member}'; to list the members, ${settings.suggest('members')}`
}

/**
 * Queries the member directly, because a partitioned member may still answer this machine. Returns an objection if it
 * does.
 */
async function probeMember({ client, settings }: Context, member: string): Promise<string | undefined> {
  const address = client.members.find(({ name }) => name === member)?.address ?? ''
  const at = tryParseHostPort(address)
  const response = at && (await client.gossip.fetchState(at, settings.timeoutMs).catch(() => undefined))
  const own = response?.members.find((each) => each.name === member && each.address === address)
  if (own === undefined || !isLive(own)) return undefined
  return `'${member}' is still running at ${address}, partitioned from the other nodes; stop its process, or ${settings.suggest('doctor')}`
}

function printResults(
  { screen, settings }: Context,
  member: string,
  before: readonly StateResult[],
  after: readonly StateResult[] | undefined,
): void {
  const nodes = before.map(({ node, value: saw = null, error: queryError }, at) => {
    const error = after?.[at]?.error ?? queryError
    return { node, saw, forgotten: after?.[at]?.value === null, ...(error === undefined ? {} : { error }) }
  })
  const rows = nodes.map(({ node, saw, forgotten, error }) => {
    const unchanged = after === undefined ? 'unchanged' : 'kept: the member has rejoined'
    return [node, saw ?? '', error === undefined ? (forgotten ? 'forgotten' : unchanged) : formatFailure(error)]
  })
  if (settings.json) screen.print(jsonLine({ member, nodes }))
  else printTable(screen, [['NODE', 'SAW', 'RESULT'], ...rows])
}
