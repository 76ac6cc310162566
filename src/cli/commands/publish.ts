/** The `publish` command joins the cluster, publishes one event and reports who accepted it. */
import { isShoalError } from '../../base/errors.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import { CliError } from '../cli-error.ts'
import { joinCluster } from '../join-cluster.ts'
import { checkHeaders } from '../rpc-client.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { jsonLine, sanitize } from '../text.ts'

/**
 * Publishes one event. Throws a CliError if no subscriber accepted it, or if a group with `retries` did not handle
 * it in time.
 */
export async function publishEvent(
  client: ClusterClient,
  screen: Screen,
  { event, data, handledMs, ...settings }: Settings & { event: string; data: unknown; handledMs: number },
): Promise<void> {
  await using node = await joinCluster(client, settings)
  let lost: string | undefined
  node.on('fault', (fault) => {
    // Failed deliveries are already listed in the receipt.
    if (isShoalError(fault, 'EVENT_LOST') && fault.reason !== 'not-delivered') lost = fault.message
  })
  const receipt = await node.publish(event, data, { receipt: true, headers: checkHeaders(settings) ?? {} })
  const { taken, groups, missed } = receipt
  const inGroups = groups.length === 0 ? '' : `; groups: ${groups.map(sanitize).join(', ')}`
  if (settings.json) screen.print(jsonLine(receipt))
  else if (taken > 0) screen.print(`taken by ${taken}${inGroups}`)
  for (const { node: name, group, why } of missed)
    screen.note(`not delivered to ${group === undefined ? '' : `the group ${group} on `}${name}: ${why}`)
  if (taken === 0) throw new CliError('failed', `no subscriber accepted '${event}'`)
  await node.leave({ drain: handledMs })
  const { handedOver } = node.inspect().events
  await node.close()
  if (lost !== undefined) throw new CliError('failed', lost)
  if (handedOver === 0) return
  const problem = `a group with retries did not handle '${event}' within ${handledMs} ms`
  throw new CliError('failed', `${problem}; another node keeps trying to deliver the event, so do not publish it again`)
}
