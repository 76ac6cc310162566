/** The entry point `shoal/testing`: real nodes on an in-memory network, for testing applications. */

export type { ShoalNode } from '../node/shoal-node.ts'
export type { TestClientOptions, TestNetworkOptions, TestNodeOptions, TimeLimit } from './network-options.ts'
export type { NodeRef } from './node-table.ts'
export { createTestNetwork, type TestNetwork, type TestNetworkStats } from './test-network.ts'
