/** Calls `shoal.node.inspect`, through which a client learns what a gossip port does not return. */

import { RpcError } from '../base/errors.ts'
import { NODE_MODULE } from '../base/names.ts'
import type { NodeInspection } from '../node/diagnostics/inspection.ts'
import type { Rpc } from '../rpc/index.ts'

const HEDGE_MS = 250

/** Resolves with the first answer of these nodes, or with the error. */
export type Inspect = (nodes?: readonly string[]) => Promise<NodeInspection | RpcError>

/** Closes the connection afterwards, because it would keep the process alive, and its address may get another node. */
export async function inspect(
  rpc: Rpc,
  timeout: number,
  nodes?: readonly string[],
): Promise<NodeInspection | RpcError> {
  const options = { nodes, timeout, ...(nodes !== undefined && { idempotent: true, hedge: HEDGE_MS }) }
  try {
    const answer = (await rpc.calls.callCb(NODE_MODULE, 'inspect', [], options)) as NodeInspection
    // Middleware of the node may have wrapped or redacted the answer.
    const isReadable = typeof answer?.bootId === 'string' && Object.values(answer.services ?? [0]).every(isInstanceList)
    return isReadable ? answer : new RpcError('REMOTE', 'the list of services is unreadable', { executed: 'yes' })
  } catch (error) {
    return error as RpcError
  } finally {
    rpc.peers.renewConnections()
  }
}

function isInstanceList(list: unknown): boolean {
  return Array.isArray(list) && list.every((each) => Array.isArray(each?.methods) && typeof each.version === 'string')
}
