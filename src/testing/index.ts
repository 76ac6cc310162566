/** The entry point `shoal/testing`: real nodes on an in-memory network, for testing applications. */

export type { ShoalNode } from '../node/shoal-node.js'
export type { TestClientOptions, TestNetworkOptions, TestNodeOptions, TimeLimit } from './network-options.js'
export type { NodeRef } from './node-table.js'
export { createTestNetwork, type TestNetwork, type TestNetworkStats } from './test-network.js'
