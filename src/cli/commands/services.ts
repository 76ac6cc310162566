/** The `services` command lists the service instances of the cluster as a table or as JSON. */
import type { Instance } from '../../registry/index.js'
import { CliError } from '../cli-error.js'
import type { ClusterClient } from '../cluster-client.js'
import type { Screen } from '../screen.js'
import { formatDuration, jsonLine, printTable } from '../text.js'
import type { ListingOptions } from './members.js'

/** Throws a CliError if `name` has no running instance. */
export function showServices(
  client: ClusterClient,
  screen: Screen,
  { json, now, name }: ListingOptions & { readonly name: string | undefined },
): void {
  const instances = client.instances().filter(({ service }) => name === undefined || service === name)
  if (json) screen.print(jsonLine(instances.map(describeInstance)))
  else if (instances.length > 0) {
    const hasWeights = instances.some(({ weight }) => weight !== 1)
    const weightColumn = (cell: string): string[] => (hasWeights ? [cell] : [])
    const rows = instances.map((instance) => {
      const { service, node, version, status, statusAt, address, methods, reason } = instance
      const offers = [...methods, ...(reason === undefined ? [] : [`(${reason})`])].join(' ')
      const weight = weightColumn(String(instance.weight))
      return [service, node, version, status, ...weight, formatDuration(now - statusAt), address, offers]
    })
    printTable(
      screen,
      [['SERVICE', 'NODE', 'VERSION', 'STATUS', ...weightColumn('WEIGHT'), 'SINCE', 'CALLS', 'METHODS'], ...rows],
      screen.columns(),
    )
  }
  if (instances.some(({ status }) => status === 'running')) return
  if (name === undefined) screen.note('no node provides a service')
  else throw new CliError('failed', `no instance of '${name}' is running${otherServicesHint(name, client)}`)
}

/**
 * Returns the JSON form of an instance. Only cluster members can fetch large metadata, so here such metadata is `{}`,
 * and `metaPending` distinguishes it from empty metadata.
 */
export function describeInstance(instance: Instance): object {
  const { service, node, version, status, statusAt, reason, methods, meta, metaPending, weight, address } = instance
  const offer = { calls: address, methods, meta, metaPending, weight }
  return { service, node, version, status, since: statusAt, reason: reason ?? null, ...offer }
}

/** Returns a suffix for an error message that names all services other than `name`. */
export function otherServicesHint(name: string, client: ClusterClient): string {
  const others = [...new Set(client.instances().map(({ service }) => service))].filter((each) => each !== name)
  return others.length === 0 ? '' : `; available services: ${others.join(', ')}`
}
