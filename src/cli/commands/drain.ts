/**
 * The `drain` command stops new calls to the services of one node, and waits for running calls to finish. With `--all`,
 * it does the same for the node's background work.
 */

import { isBuiltIn } from '../../base/names.ts'
import type { DrainState } from '../../node/diagnostics/control.ts'
import { CliError } from '../cli-error.ts'
import { assertLive, type Context, callControl, delay, formatFailure, type NodeResult } from '../control-client.ts'
import { jsonLine, pluralize, printTable } from '../text.ts'

export interface DrainTarget {
  readonly node: string
  /** Undefined means all services of the node. */
  readonly service: string | undefined
  /** Whether to drain the node's background work too: group events and `shoal/once` jobs. */
  readonly all?: boolean
}

const POLL_MS = 100

/**
 * Throws a CliError if the request fails, or if work is still running after `waitMs`. A timeout leaves the node
 * drained.
 */
export async function drain(action: Context, target: DrainTarget, waitMs: number): Promise<void> {
  const { client, screen, settings } = action
  const { node, service, all = false } = target
  assertLive(client, node)
  const connection = { ...settings, rpc: await client.rpc() }
  for (const last of lastInstances(action, target))
    screen.note(`warning: no other node runs '${last}', so its calls will fail until you resume it`)
  const started = await callControl(connection, node, ['drain', service ?? null, { all }])
  if (started.error === undefined)
    screen.note(`draining ${nameOf(target)}: new calls are refused, and running calls can finish`)
  let result = started
  const deadline = AbortSignal.timeout(waitMs)
  while (result.error === undefined && describeRunning(result.value, target) !== undefined && !deadline.aborted) {
    if (!(await delay(POLL_MS, screen.signal))) break
    result = await callControl(connection, node, ['drainState'])
  }
  const failurePrefix = started.error === undefined ? 'the drain started, but then a request failed with' : undefined
  const state = printState(action, target, result, failurePrefix)
  const howToEnd = `to end the drain, ${settings.suggest('resume', node, ...(service === undefined ? [] : [service]))}`
  const isDrained = service === undefined ? state.drained : servicesOf(state, service).every(({ drained }) => drained)
  if (!isDrained || (all && state.background === 'active'))
    throw new CliError('failed', `${nameOf(target)} was resumed while the drain was in progress`)
  const running = describeRunning(state, target)
  if (running !== undefined) {
    const message = `${nameOf(target)} stays drained, with ${running} still running; ${howToEnd}`
    if (screen.signal.aborted) screen.note(message) // After Ctrl-C, main.ts prints no error.
    throw new CliError('failed', message)
  }
  screen.note(`drained until it is resumed or restarted; ${howToEnd}`)
  if (service !== undefined) return
  const background =
    state.background === 'active'
      ? 'its event subscribers and shoal/once jobs keep running'
      : 'it accepts no group events and starts no shoal/once work'
  screen.note(`the node reports that it is not ready; ${background}`)
}

/** Prints and returns the drain state. Throws a CliError if the request failed. */
export function printState(
  { screen, settings }: Context,
  target: DrainTarget,
  result: NodeResult<DrainState>,
  failurePrefix?: string,
): DrainState {
  const { node, value, error } = result
  if (error !== undefined) {
    if (settings.json) screen.print(jsonLine({ node, error }))
    const outcome =
      error.executed === 'maybe'
        ? `(the change may have been applied); to check, ${settings.suggest('services')}`
        : '(nothing was changed)'
    const failure = formatFailure(error)
    const message = failurePrefix === undefined ? `${failure} ${outcome}` : `${failurePrefix} ${failure}`
    throw new CliError('failed', `${node}: ${message}`)
  }
  const services = servicesOf(value, target.service)
  const rows = services.map((each) => [node, each.service, each.status, `${each.running}`, each.reason ?? ''])
  if (settings.json) screen.print(jsonLine({ node, drained: value.drained, background: value.background, services }))
  else if (rows.length === 0) screen.note(`${node} provides no service at the moment`)
  else printTable(screen, [['NODE', 'SERVICE', 'STATUS', 'RUNNING', 'REASON'], ...rows])
  return value
}

export function servicesOf({ services }: DrainState, only: string | undefined): DrainState['services'] {
  return services.filter(({ service }) => only === undefined || service === only)
}

/** Describes the work that the command still has to wait for. Returns undefined if there is none. */
function describeRunning(state: DrainState, { service, all }: DrainTarget): string | undefined {
  const calls = servicesOf(state, service).reduce((sum, { drained, running }) => sum + (drained ? running : 0), 0)
  if (calls > 0) return pluralize(calls, 'call')
  return all === true && state.background === 'draining' ? 'event handlers or jobs' : undefined
}

/** Returns the drained services that have no running instance on any other node. */
function lastInstances({ client }: Context, { node, service: only }: DrainTarget): string[] {
  const running = client.instances().filter(({ service, status }) => status === 'running' && !isBuiltIn(service))
  const elsewhere = new Set(running.filter((each) => each.node !== node).map(({ service }) => service))
  return running
    .map(({ service }) => service)
    .filter((service) => !elsewhere.has(service) && (only ?? service) === service)
}

export function nameOf({ node, service }: DrainTarget): string {
  return service === undefined ? node : `'${service}' on ${node}`
}
