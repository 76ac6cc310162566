/** Helpers for commands that call the control methods of nodes, and that explain to the user why a request failed. */

import { setTimeout as sleep } from 'node:timers/promises'
import { isRpcError } from '../base/errors.ts'
import { messageOf, NODE_MODULE } from '../base/names.ts'
import { OPERATOR_TOKEN_HEADER } from '../base/operator-token.ts'
import type { ClusterClient } from '../client/cluster-client.ts'
import { isLive } from '../membership/core/member.ts'
import type { Control } from '../node/diagnostics/control.ts'
import { needsOperator } from '../node/options/operators.ts'
import type { Rpc } from '../rpc/index.ts'
import { CliError } from './cli-error.ts'
import { CLOSING_MAX, connectionBudget } from './descriptors.ts'
import type { Screen } from './screen.ts'
import type { Settings } from './settings.ts'
import { formatNames } from './text.ts'

/** The dependencies of an operational command. */
export interface Context {
  readonly client: ClusterClient
  readonly screen: Screen
  readonly settings: Settings
}

interface Failure {
  readonly code: string
  readonly message: string
  readonly executed: 'no' | 'maybe' | 'yes'
}

export type NodeResult<Value> =
  | { readonly node: string; readonly value: Value; readonly error?: undefined }
  | { readonly node: string; readonly value?: undefined; readonly error: Failure }

/** The name of a control method, followed by its arguments. */
export type ControlRequest<Name extends keyof Control> = readonly [Name, ...Parameters<Control[Name]>]

interface ControlConnection extends Pick<Settings, 'timeoutMs' | 'operatorToken'> {
  readonly rpc: Rpc
}

/**
 * Calls a control method on one node, and never rejects. Ctrl-C does not cancel the call, so that the command can
 * report its outcome. The operator token is sent only with the methods that need it.
 */
export async function callControl<Name extends keyof Control>(
  { rpc, timeoutMs, operatorToken }: ControlConnection,
  node: string,
  [method, ...args]: ControlRequest<Name>,
): Promise<NodeResult<ReturnType<Control[Name]>>> {
  const headers = operatorToken !== undefined && needsOperator(method) ? { [OPERATOR_TOKEN_HEADER]: operatorToken } : {}
  try {
    const value = await rpc.calls.callCb(NODE_MODULE, method, args, { nodes: [node], timeout: timeoutMs, headers })
    return { node, value: value as ReturnType<Control[Name]> }
  } catch (error) {
    return { node, error: failureOf(error) }
  }
}

/** Runs a request for each node in batches. The results are sorted by node name. */
export async function mapNodes<Result>(
  nodes: readonly string[],
  request: (node: string) => Promise<Result>,
): Promise<Result[]> {
  const sorted = nodes.toSorted()
  const results: Result[] = []
  // Each request of a batch may close the connection to an earlier node.
  const batchSize = Math.min(CLOSING_MAX, connectionBudget())
  for (let at = 0; at < sorted.length; at += batchSize)
    results.push(...(await Promise.all(sorted.slice(at, at + batchSize).map(request))))
  return results
}

export function failureOf(error: unknown): Failure {
  if (!isRpcError(error)) return { code: 'UNREACHABLE', message: messageOf(error, 'no answer'), executed: 'no' }
  const { code, message, executed } = error
  if (code === 'NO_METHOD' || code === 'NOT_PROVIDED')
    return { code: 'OLDER', message: 'this version of shoal does not support the command: upgrade the node', executed }
  if (code === 'NO_INSTANCES')
    return { code, message: 'the node does not accept calls: it is gone, or it is not a shoal node', executed }
  return { code, message, executed }
}

export function formatFailure({ code, message }: Failure): string {
  return `${code}: ${message}`
}

/** Throws a CliError unless the node is alive or suspect. */
export function assertLive(client: ClusterClient, node: string): void {
  const member = client.members.find(({ name }) => name === node)
  if (member === undefined)
    throw new CliError(
      'failed',
      `there is no node '${node}'; live nodes: ${formatNames(client.live.map(({ name }) => name))}`,
    )
  if (!isLive(member)) throw new CliError('failed', `'${node}' ${member.state === 'left' ? 'has left' : 'is dead'}`)
}

/** Resolves with true after `ms`, or with false as soon as the signal is aborted. */
export function delay(ms: number, signal: AbortSignal): Promise<boolean> {
  return sleep(ms, true, { signal }).catch(() => false)
}
