/** The `resume` command ends a drain, so that the services of a node accept calls again. */

import { assertLive, type Context, callControl } from '../control-client.ts'
import { type DrainTarget, nameOf, printState, servicesOf } from './drain.ts'

/** Throws a CliError if the request fails. */
export async function resume(action: Context, target: DrainTarget): Promise<void> {
  const { client, screen, settings } = action
  const { node, service } = target
  assertLive(client, node)
  screen.note(`resuming ${nameOf(target)}`)
  const connection = { ...settings, rpc: await client.rpc() }
  const state = printState(action, target, await callControl(connection, node, ['resume', service ?? null]))
  const reason = 'its application controls that status, so resume does not change it'
  for (const each of servicesOf(state, service))
    if (each.status !== 'running') screen.note(`'${each.service}' is ${each.status}: ${reason}`)
  if (state.drained)
    screen.note(
      `the rest of ${node} stays drained and not ready; to end that drain, ${settings.suggest('resume', node)}`,
    )
}
