/** The access control that the server and the gateway share. In your own project, import from 'shoal'. */
import type { NodeOptions } from '../../src/index.ts'

/**
 * Returns an `authorize` hook that refuses every incoming call except those to the listed methods, such as
 * `greeter.greet`, and those of the `shoal` command.
 */
export function allowOnly(methods: readonly string[]): NonNullable<NodeOptions['authorize']> {
  // The `shoal` command calls `shoal.node`. If your cluster uses events or jobs, add `shoal.events` or `shoal.once`
  // on every node, because a leaving node can hand its work to any other node.
  const services = ['shoal.node']
  return ({ service, method }) =>
    services.includes(service) || methods.includes(`${service}.${method}`) || 'not on the allow list'
}
