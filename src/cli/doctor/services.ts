/**
 * The `services` check of `doctor` finds services that have failed, have no running instance, or have lost instances.
 * An instance that was stopped deliberately produces only a note.
 */

import { splitBy } from '../../base/group-by.ts'
import { isBuiltIn } from '../../base/names.ts'
import type { LostInstance } from '../../node/diagnostics/death-log.ts'
import { RECENT_MS } from '../../node/diagnostics/retention.ts'
import type { Instance } from '../../registry/index.ts'
import { clipResponseText } from '../response-shape.ts'
import type { Suggest } from '../suggestion.ts'
import { type Finding, formatSpan, type Problem, quoteNames, toFindings } from './finding.ts'
import type { Snapshot } from './snapshot.ts'

/** A service that has been starting for longer than this counts as down. */
const STARTING_MS = 60_000

export interface InstanceLoss extends LostInstance {
  /** Whether the service has as many running instances as before the loss. */
  readonly isReplaced: boolean
}

/**
 * Merges the lost instances that the nodes report, with the most recent loss first. An instance that died with its node
 * is omitted once that node has been removed from the member lists, for example by `shoal forget`.
 */
export function lostInstances({ reports, instances, members }: Snapshot): InstanceLoss[] {
  const reported = splitBy(
    reports.flatMap(({ report }) => report.lost),
    ({ service, node }) => `${service}\0${node}`,
  )
  return reported
    .map((group) => {
      const latest = group.reduce((one, other) => (other.agoMs < one.agoMs ? other : one))
      const before = Math.max(...group.map((lost) => lost.before))
      const hasDied = latest.hasDied && members.get(latest.node)?.state !== 'left'
      const running = instances.filter((each) => each.service === latest.service && isRunning(each))
      return { ...latest, before, hasDied, isReplaced: running.length >= before }
    })
    .filter(({ node, hasDied }) => !hasDied || members.has(node))
    .sort((a, b) => a.agoMs - b.agoMs)
}

export function serviceFindings(
  snapshot: Snapshot,
  lostAnywhere: readonly InstanceLoss[],
  suggest: Suggest,
): Finding[] {
  const names = new Set([...snapshot.instances, ...lostAnywhere].map(({ service }) => service))
  const services = [...names].filter((name) => !isBuiltIn(name)).sort()
  const problems = services.flatMap((service) => {
    const listed = snapshot.instances.filter((instance) => instance.service === service)
    const lost = lostAnywhere.filter((instance) => instance.service === service && !instance.isReplaced)
    const failed = failedInstanceProblems(listed)
    const missing = missingInstanceProblems({ service, listed, lost }, snapshot, suggest)
    // Notes (`remark`) are omitted if the service has failed instances, which are already reported.
    return [...failed, ...missing.filter(({ remark }) => !remark || failed.length === 0)]
  })
  const text =
    services.length === 0 ? 'no node provides a service' : `all registered services are running (${services.length})`
  return toFindings('services', [...problems, ...unresponsiveNotes(snapshot)], { text })
}

/** The registry lists the instances of a frozen or crashed node as running until that node is declared dead. */
function unresponsiveNotes({ unresponsive }: Snapshot): Problem[] {
  return unresponsive.flatMap(({ name, services }) => {
    const affected = services.filter((service) => !isBuiltIn(service))
    const text = `'${name}' is listed as running ${quoteNames(affected)}, but did not answer`
    return affected.length === 0 ? [] : [{ text, remark: true }]
  })
}

function isRunning({ status }: Instance): boolean {
  return status === 'running'
}

function failedInstanceProblems(listed: readonly Instance[]): Problem[] {
  const running = listed.filter(isRunning).length
  const rest = running === 0 ? 'no instance is running' : `${running} of ${listed.length} instances are running`
  return splitBy(
    listed.filter(({ status }) => status === 'failed'),
    ({ reason }) => reason ?? '',
  ).map((group) => {
    const [{ service, reason = 'no reason given' }] = group
    const fix = 'Fix the cause: the instance recovers automatically once its health check or start hook succeeds'
    return {
      text: `'${service}' has failed on ${quoteNames(group.map(({ node }) => node))}, and ${rest}: ${clipResponseText(reason)}. ${fix}`,
    }
  })
}

interface Service {
  readonly service: string
  readonly listed: readonly Instance[]
  readonly lost: readonly InstanceLoss[]
}

function missingInstanceProblems(
  { service, listed, lost }: Service,
  { members, present, at }: Snapshot,
  suggest: Suggest,
): Problem[] {
  const running = listed.filter(isRunning).length
  const stuck = listed.filter(({ status, statusAt }) => status === 'starting' && at - statusAt > STARTING_MS)
  const dead = lost.filter(({ hasDied, agoMs }) => hasDied && (running === 0 || agoMs < RECENT_MS))
  const summary =
    running === 0
      ? `no instance of '${service}' is running`
      : `'${service}' runs on ${running} of ${Math.max(...lost.map(({ before }) => before))} nodes`
  const [latest] = dead
  // If the last instance was stopped deliberately, earlier crashes of the service do not count as a failure.
  if (latest !== undefined && (running > 0 || latest === lost[0])) {
    // A node can be declared dead although its process is still running, and it can return afterwards.
    const haveDied = dead.every(({ node }) => members.get(node)?.state === 'dead' && !present.has(node))
    const verb = haveDied ? 'died' : dead.length === 1 ? 'was lost' : 'were lost'
    const died = `${quoteNames(dead.map(({ node }) => node))} ${verb} ${formatSpan(latest.agoMs)} ago`
    return [{ text: `${summary}: ${died}. Start ${running === 0 ? 'an instance' : 'another instance'}` }]
  }
  if (running === 0 && stuck.length > 0)
    return [
      {
        text: `${summary}: it has been starting on ${quoteNames(stuck.map(({ node }) => node))} for over a minute. Check what its start hook is waiting for`,
      },
    ]
  const idle = listed.filter((instance) => !isRunning(instance))
  const ended = lost.filter(({ node, hasDied }) => !hasDied && !listed.some((instance) => instance.node === node))
  const causes = [
    ...splitBy(idle, ({ status }) => status).map(
      (group) => `it is ${group[0].status} on ${quoteNames(group.map(({ node }) => node))}${reasonSuffix(group[0])}`,
    ),
    ...splitBy(ended, ({ node }) => String(members.get(node)?.state === 'left')).map((group) => {
      const names = quoteNames(group.map(({ node }) => node))
      return members.get(group[0].node)?.state === 'left' ? `${names} left gracefully` : `it was stopped on ${names}`
    }),
  ]
  if (causes.length === 0) return []
  const count =
    running > 0 && ended.length === 0 ? `'${service}' runs on ${running} of ${listed.length} nodes` : summary
  const drained = idle.find(({ status }) => status === 'draining')?.node
  const fix = drained === undefined ? '' : `. To end the drain of '${drained}', ${suggest('resume', drained)}`
  return [{ text: `${count}: ${causes.join('; ')}${fix}`, remark: true }]
}

function reasonSuffix({ reason }: Instance): string {
  return reason === undefined || reason === '' ? '' : ` (${clipResponseText(reason)})`
}
