import { RpcError, tryOrUndefined } from '../../base/errors.ts'
import { incompatibilityOf, listVersions } from '../../base/versions.ts'
import { isKeyed } from '../api/call-options.ts'
import type { Directory, Selection } from '../api/directory.ts'
import type { Call } from './call.ts'

const NODES_SHOWN = 8

/**
 * The error for a call without an instance. It says whether none is known or the options exclude all, and suggests a
 * fix.
 */
export function noInstances(call: Call, directory: Directory): RpcError {
  return new RpcError('NO_INSTANCES', explain(call, directory), { executed: 'no' })
}

function explain(call: Call, directory: Directory): string {
  const { service, method, hostService } = call
  const selection = toleratePendingMeta(call.selection)
  const name = hostService ?? service
  if (call.mayHaveRun && directory.candidates(name, method, selection).length > 0)
    return `${service}.${method} may have run and was not repeated, because no running instance declares it as idempotent`
  if (isWaitingForMeta(name, selection, directory))
    return `the instance of '${name}' for this key has a large meta that 'where' reads, and that has not arrived yet; retry the call`
  const ofVersions = versionProblem(name, selection, directory)
  if (selection.nodes === undefined && directory.hasWeightZero?.(name, selection) === true) {
    const fix = 'raise a weight with registration.setWeight, or name a node in the option nodes (--node in the CLI)'
    const message = `every instance of '${name}' that this call could use has weight 0; ${fix}`
    return ofVersions === undefined ? message : `${message}; also, ${ofVersions}`
  }
  const cause =
    selection.nodes === undefined ? (unlistedInstances(name, directory) ?? directory.whyAlone?.()) : undefined
  const causes = [rejectedByWhere(name, selection, directory), cause].filter((each) => each !== undefined)
  const advice = causes.join('; ') || (directory.whyMissing?.(name) ?? suggestedFix(selection))
  return ofVersions ?? `${missing(name, selection)}; ${advice}`
}

/** A lookup without a method does not wait for a `meta`, so it finds the instances that a call with a key waits for. */
function isWaitingForMeta(service: string, selection: Selection, directory: Directory): boolean {
  if (selection.where === undefined || selection.nodes !== undefined || !isKeyed(selection)) return false
  return directory.candidates(service, undefined, selection).length > 0
}

/** Counts the instances that pass all other filters. Their `meta` may contain secrets, so only the CLI shows it. */
function rejectedByWhere(service: string, selection: Selection, directory: Directory): string | undefined {
  if (selection.where === undefined) return undefined
  // A policy is left out, because listing the instances would advance its rotation.
  const { length } = directory.candidates(service, undefined, { ...selection, where: () => true, policy: undefined })
  if (length === 0) return undefined
  const count = length === 1 ? '1 instance' : `all ${length} instances`
  return `'where' rejected ${count}; run 'shoal services ${service}' to see the meta of each instance`
}

/** A filter may throw for an instance whose large `meta` has not arrived yet. That error must not end the retries. */
function toleratePendingMeta(selection: Selection): Selection {
  const { where } = selection
  if (where === undefined) return selection
  return {
    ...selection,
    where: (each) =>
      'metaPending' in each && each.metaPending ? (tryOrUndefined(() => where(each)) ?? false) : where(each),
  }
}

/** The error of a health check may contain secrets, so only `shoal doctor` shows it. */
function unlistedInstances(service: string, directory: Directory): string | undefined {
  const statuses = directory.statusesOf?.(service) ?? []
  const failed = statuses.filter((status) => status === 'failed').length
  const paused = statuses.filter((status) => status === 'paused' || status === 'pausing').length
  if (failed + paused === 0 || statuses.includes('running')) return undefined
  return `${failed} of its instances failed a health check or a start, and ${paused} ${paused === 1 ? 'is' : 'are'} paused; run 'shoal doctor' to see the cause`
}

/** Names the needed and the running versions, but only if the option `versions` is what excluded the instances. */
function versionProblem(service: string, selection: Selection, directory: Directory): string | undefined {
  const { major, contract, ...anyVersion } = selection
  if (contract === undefined) return undefined
  const running = directory.candidates(service, undefined, anyVersion).flatMap(({ version }) => version ?? [])
  if (running.length === 0) return undefined
  if ((contract.versions ?? directory.versions) === 'compatible')
    return incompatibilityOf(service, contract.version, running)
  return `the contract of '${service}' needs major version ${major}, so versions: 'major' excludes the instances with ${listVersions(running)}`
}

function missing(service: string, { nodes, version, where, zone }: Selection): string {
  const filters = [
    ...(zone === 'only' ? [' in the zone of this node'] : []),
    ...(version === undefined ? [] : [` with a version in '${version}'`]),
    ...(where === undefined ? [] : [` that 'where' accepts`]),
  ].join(' and')
  if (nodes === undefined) return `no running instance of '${service}'${filters} is known`
  if (nodes.length === 0) return `'nodes' is empty, so no instance of '${service}' can be called`
  const named = nodes.slice(0, NODES_SHOWN).join(`', '`)
  const rest = nodes.length > NODES_SHOWN ? ` and ${nodes.length - NODES_SHOWN} more` : ''
  if (filters === '') return `none of the nodes '${named}'${rest} is known to accept calls`
  return `no instance of '${service}'${filters} is known on '${named}'${rest}`
}

function suggestedFix({ nodes, version, where, zone }: Selection): string {
  if (version !== undefined || where !== undefined || zone === 'only') return 'use getInstances() to list all instances'
  if (nodes !== undefined) return 'check the names with members(), or omit nodes to call any instance'
  return 'wait for the service with waitForServices, or check that a node of this cluster provides it'
}
