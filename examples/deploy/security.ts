/** The security settings that the server and the gateway share. In your own project, import from 'shoal'. */
import type { NodeOptions } from '../../src/index.js'

/**
 * Returns options that refuse every incoming call except those to the listed methods, such as `greeter.greet`, and those
 * of the `shoal` command. Throws if no key is set, because the node would then run without encryption.
 */
export function secureOptions(allowedMethods: readonly string[]): Pick<NodeOptions, 'authorize' | 'operators'> {
  // `createNode` reads the option `keys` from these variables.
  if (process.env['SHOAL_KEYS'] === undefined && process.env['SHOAL_KEYS_FILE'] === undefined)
    throw new Error("set SHOAL_KEYS or SHOAL_KEYS_FILE; 'openssl rand -base64 32' generates a key")
  // The `shoal` command calls `shoal.node`. If your cluster uses events or jobs, add `shoal.events` or `shoal.once`
  // on every node, because a leaving node can hand its work to any other node.
  const allowedServices = ['shoal.node']
  return {
    authorize: ({ service, method }) =>
      allowedServices.includes(service) || allowedMethods.includes(`${service}.${method}`) || 'not on the allow list',
    // Draining the node or changing its keys needs a token from SHOAL_OPERATOR_TOKENS. Without that variable, no other
    // process may do so.
    operators: {},
  }
}
