/** Runs a scenario with a local and a remote caller, and prints both results for the test. */
import { createNode } from 'shoal'

/** Starts the node that the guide calls `node`. Its address comes from `SHOAL_BIND`. */
export async function startProvider(options = {}) {
  globalThis.node = await createNode({ cluster: 'shop', ...options })
  return globalThis.node
}

/** Starts a node that calls the provider over a socket. */
export async function startCaller(provider, service) {
  const caller = await createNode({ cluster: 'shop', seeds: [provider.address] })
  await caller.waitForServices([service])
  return caller
}

/** Shuts both nodes down afterwards. */
export async function compare(provider, caller, scenario) {
  console.log(JSON.stringify({ local: await scenario(provider), remote: await scenario(caller) }))
  await caller.shutdown()
  await provider.shutdown()
}
