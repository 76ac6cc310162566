/**
 * Implements `node.keyring`, whose keys encrypt both gossip and calls. The keyring of membership validates and orders
 * the keys. Each change is then applied to RPC, and the seeds are retried, because they may have rejected the previous
 * keys.
 */
import type { GossipKey, KeyringControl, Membership } from '../membership/index.ts'
import type { Rpc } from '../rpc/index.ts'

export function createNodeKeyring(membership: Membership, rpc: Rpc): KeyringControl {
  const { keyring } = membership
  const change =
    (method: 'add' | 'use' | 'remove') =>
    (key: GossipKey): void => {
      keyring[method](key)
      membership.retrySeeds()
      rpc.setKeys(keyring.keys)
    }
  return { add: change('add'), use: change('use'), remove: change('remove'), list: () => keyring.list() }
}
