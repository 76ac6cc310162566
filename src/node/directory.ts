/** Adapts the registry to the interface through which RPC looks up instances, so that neither module imports the other. */
import { invalidArgument, ShoalError } from '../base/errors.js'
import { createFault } from '../base/faults.js'
import { isCompatible, isSameMajor } from '../base/versions.js'
import type { Registry, SelectionWish } from '../registry/index.js'
import type { Candidate, Directory, Selection } from '../rpc/index.js'
import type { ResolvedOptions } from './options/resolve-options.js'

/** The set of reported mismatches is cleared at this size, because versions come from the network. */
const REPORTED_MAX = 4_096

type RoutingOptions = Pick<ResolvedOptions, 'versions' | 'zone'>

/** Returns the function that converts the routing options of a call to the selection criteria of the registry. */
export function criteriaFor({
  versions,
  zone: ownZone,
}: RoutingOptions): (method: string | undefined, given: Selection) => SelectionWish {
  return (method, given) => {
    const { version, where, policy, key, localFirst, contract, zone } = given
    if (zone === 'only' && ownZone === undefined)
      throw invalidArgument("zone 'only' needs a node with a zone: set the option zone of createNode, or SHOAL_ZONE")
    const rule = contract?.versions ?? versions
    const major = rule === 'major' ? given.major : undefined
    const compatibleWith = rule === 'compatible' ? contract?.version : undefined
    const inZone = zone === 'only' ? ownZone : undefined
    // The fields are listed one by one, because an object spread would add a tenth to the time of a local call.
    return { version, where, policy, key, localFirst, major, compatibleWith, method, inZone, isAnyZone: zone === 'any' }
  }
}

export function directoryOf(registry: Registry, options: RoutingOptions, onFault: (error: Error) => void): Directory {
  const criteria = criteriaFor(options)
  return {
    candidates: (service, method, selection) =>
      registry.candidates(service, criteria(method, selection), selection.nodes),
    first: (service, method, selection) =>
      selection.nodes === undefined ? registry.firstCandidate(service, criteria(method, selection)) : undefined,
    shortlist: (service, method, selection) => registry.shortlist(service, criteria(method, selection)),
    isListed: (service, node) => registry.isListed(service, node),
    hasWeightZero: (service, selection) => registry.hasWeightZero(service, criteria(undefined, selection)),
    hasMethod: (service, method) => registry.hasMethod(service, method),
    announced: (service, method) => registry.announced(service, method),
    versions: options.versions,
    handleOtherVersion: mismatchReporter(onFault),
  }
}

/** Reports another major version once for each service, and an older minor version once for each service and version. */
export function mismatchReporter(onFault: (error: Error) => void): NonNullable<Directory['handleOtherVersion']> {
  // A provider that is newer than its callers is normal, so the versions are not parsed again for each call.
  const checked = new WeakMap<Candidate, string>()
  const reported = new Set<string>()
  return (service, needed, candidate) => {
    if (checked.get(candidate) === needed) return
    checked.set(candidate, needed)
    const { node, version = '' } = candidate
    if (version === '' || isCompatible(version, needed)) return
    const isOlder = isSameMajor(version, needed)
    const key = isOlder ? `${service}\n${version}` : service
    if (reported.has(key)) return
    if (reported.size >= REPORTED_MAX) reported.clear()
    reported.add(key)
    const risk = isOlder ? 'is older and may ignore new arguments' : 'is another major version'
    const message =
      `a call with version ${needed} of the contract of '${service}' was sent to version ${version} on '${node}', ` +
      `which ${risk}; set versions: 'compatible' on this node or in the contract to prevent that`
    onFault(
      isOlder ? createFault('CONTRACT_MISMATCH', 'older-provider', message) : new ShoalError('OTHER_MAJOR', message),
    )
  }
}
