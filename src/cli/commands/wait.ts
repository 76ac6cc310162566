/**
 * The `wait` command exits once a service has enough running instances. It retries while the seeds are still starting.
 */
import type { ClusterClient } from '../../client/cluster-client.ts'
import { CliError, EXIT_CODES } from '../cli-error.ts'
import { connectClient } from '../connect-client.ts'
import { delay } from '../control-client.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { formatNames, jsonLine, pluralize, sanitize } from '../text.ts'
import { otherServicesHint } from './services.ts'

interface WaitOptions {
  readonly service: string
  readonly instances: number
  readonly waitMs: number
}

const POLL_MS = 250

/** Throws a CliError after `waitMs` or on Ctrl-C. */
export async function wait(settings: Settings, screen: Screen, options: WaitOptions): Promise<void> {
  const { service, instances, waitMs } = options
  screen.note(`waiting up to ${waitMs / 1_000} s for ${pluralize(instances, 'instance')} of '${service}'`)
  const deadline = AbortSignal.timeout(waitMs)
  let client: ClusterClient | undefined
  let connectError: CliError | undefined
  let nodes: string[] = []
  try {
    do {
      try {
        if (client === undefined || connectError !== undefined) {
          await client?.close()
          client = await connectClient(settings)
        } else await client.refresh()
        connectError = undefined
        nodes = runningOn(client, service)
      } catch (error) {
        if (!(error instanceof CliError) || error.exitCode !== EXIT_CODES.unreachable) throw error
        connectError = error
      }
    } while (nodes.length < instances && !deadline.aborted && (await delay(POLL_MS, screen.signal)))
  } finally {
    await client?.close()
  }
  if (connectError !== undefined) throw connectError
  if (settings.json) screen.print(jsonLine({ service, wanted: instances, nodes }))
  if (nodes.length < instances) {
    const others = nodes.length === 0 && client !== undefined ? otherServicesHint(service, client) : ''
    throw new CliError('failed', `'${service}' has ${nodes.length} of ${pluralize(instances, 'instance')}${others}`)
  }
  if (!settings.json) screen.print(sanitize(`'${service}' runs on ${formatNames(nodes)}`))
}

/** Returns the alive nodes that run the service. A suspect node does not count, because it may have just crashed. */
function runningOn(client: ClusterClient, service: string): string[] {
  const alive = new Set(client.live.filter(({ state }) => state === 'alive').map(({ name }) => name))
  const running = client.instances().filter((each) => each.service === service && each.status === 'running')
  return running.map(({ node }) => node).filter((node) => alive.has(node))
}
