/** The `listen` command joins the cluster and prints the events that match a pattern. */

import type { ClusterClient } from '../../client/cluster-client.ts'
import { currentCall } from '../../rpc/index.ts'
import { joinCluster } from '../join-cluster.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { jsonLine, printLogLine } from '../text.ts'

/**
 * Prints each matching event until Ctrl-C. The subscription has no group, so it takes no events away from other
 * subscribers.
 */
export async function listen(
  client: ClusterClient,
  screen: Screen,
  settings: Settings & { pattern: string },
): Promise<void> {
  await using node = await joinCluster(client, settings)
  node.on('fault', ({ message }) => screen.note(message))
  await node.subscribe(settings.pattern, (data, event) => {
    const at = new Date()
    const publisher = currentCall()?.caller.node ?? ''
    if (settings.json) screen.print(jsonLine({ at: at.toISOString(), event, publisher, data }))
    else printLogLine(screen, at, [event, publisher, jsonLine(data)])
  })
  screen.note(`${node.name} is listening to ${settings.pattern}; press Ctrl-C to stop`)
  screen.note(`publishers must reach ${node.rpcAddress} over TCP: allow that port in firewalls and network policies`)
  if (screen.signal.aborted) return
  await new Promise((resolve) => screen.signal.addEventListener('abort', resolve, { once: true }))
}
