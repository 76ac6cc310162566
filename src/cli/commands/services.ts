/** The `services` command lists the service instances and consumer groups of the cluster as tables or as JSON. */

import { splitBy } from '../../base/group-by.ts'
import { EVENTS_SERVICE, isBuiltIn } from '../../base/names.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import type { Instance } from '../../registry/index.ts'
import { CliError } from '../cli-error.ts'
import { groupsOf } from '../consumer-groups.ts'
import { describeMeta } from '../instance-meta.ts'
import type { Screen } from '../screen.ts'
import { formatDuration, formatNames, jsonLine, printTable, truncate } from '../text.ts'
import type { ListingOptions } from './members.ts'

/** Throws a CliError if `name` has no running instance. */
export function showServices(
  client: ClusterClient,
  screen: Screen,
  { json, now, name }: ListingOptions & { readonly name: string | undefined },
): void {
  const instances = client.instances().filter(({ service }) => name === undefined || service === name)
  const listed = instances.filter(
    ({ service, status }) => service === name || !isBuiltIn(service) || status === 'failed',
  )
  if (json) screen.print(jsonLine(instances.map(describeWithGroups)))
  else {
    const showsMeta = name !== undefined && listed.some((each) => describeMeta(each) !== '{}')
    if (listed.length > 0) printInstances(screen, listed, now, showsMeta)
    if (name === undefined) printGroups(screen, instances, listed.length > 0)
  }
  if (listed.some(({ status }) => status === 'running')) return
  if (name === undefined) screen.note('no node provides a service')
  else throw new CliError('failed', `no instance of '${name}' is running${otherServicesHint(name, client)}`)
}

/** `meta` is the last column, so that the others keep their positions. A terminal wraps it instead of cutting it off. */
function printInstances(screen: Screen, instances: readonly Instance[], now: number, showsMeta: boolean): void {
  const hasWeights = instances.some(({ weight }) => weight !== 1)
  const weightColumn = (cell: string): string[] => (hasWeights ? [cell] : [])
  const rows = instances.map((instance) => {
    const { service, node, version, status, statusAt, address, methods, reason } = instance
    const offers = [...methods, ...(reason === undefined ? [] : [`(${reason})`])].join(' ')
    const weight = weightColumn(String(instance.weight))
    const cells = [service, node, version, status, ...weight, formatDuration(now - statusAt), address]
    if (!showsMeta) return [...cells, offers]
    return [...cells, truncate(offers, screen.columns() / 2), describeMeta(instance) ?? '(not received)']
  })
  const header = ['SERVICE', 'NODE', 'VERSION', 'STATUS', ...weightColumn('WEIGHT'), 'SINCE', 'CALLS', 'METHODS']
  if (showsMeta) printTable(screen, [[...header, 'META'], ...rows])
  else printTable(screen, [header, ...rows], screen.columns())
}

function printGroups(screen: Screen, instances: readonly Instance[], followsTable: boolean): void {
  const members = instances.flatMap((instance) => groupsOf(instance).map((each) => ({ ...each, node: instance.node })))
  const rows = splitBy(members, ({ group }) => group)
    .sort(([a], [b]) => (a.group < b.group ? -1 : 1))
    .map((own) => [
      own[0].group,
      String(own.length),
      formatNames(own.map(({ node }) => node)),
      [...new Set(own.flatMap(({ events }) => events))].sort().join(' '),
    ])
  if (rows.length > 0) {
    if (followsTable) screen.print('')
    printTable(screen, [['GROUP', 'MEMBERS', 'NODES', 'EVENTS'], ...rows], screen.columns())
  }
  const unknown = instances.filter(({ service, metaPending }) => service === EVENTS_SERVICE && metaPending)
  if (unknown.length === 0) return
  const nodes = formatNames(unknown.map(({ node }) => node))
  screen.note(`the subscription lists of ${nodes} are too large to fetch; see: npx shoal top --by service`)
}

/** The JSON stays a list of instances, so the groups of a node are a field of its `shoal.events` instance. */
function describeWithGroups(instance: Instance): object {
  return { ...describeInstance(instance), ...(instance.service === EVENTS_SERVICE && { groups: groupsOf(instance) }) }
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
