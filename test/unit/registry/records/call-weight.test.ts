/** The weight of an instance in registry messages. */
import { encode } from '@msgpack/msgpack'
import { describe, expect, test } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { PAYLOAD_MAGIC } from '../../../../src/base/gossip-payload.ts'
import { Registry } from '../../../../src/registry/index.ts'

const BOOT_ID = '0'.repeat(20)

/** Returns a registry that has received one record with this `meta` field. */
function receive(meta: object): Registry {
  const registry = new Registry({ node: 'b', bootId: BOOT_ID, rpcAddress: 'b:1', random: () => 0, sha256: () => '' })
  registry.handleMember({ name: 'a', bootId: BOOT_ID, state: 'alive', rpcAddress: 'a:1' })
  const change = ['a', BOOT_ID, 0, 1, [['users', '', 1, 0, null, [], meta, 1]], []]
  registry.handleMessage(concatBytes([Uint8Array.of(...PAYLOAD_MAGIC, 1), encode(change)]))
  return registry
}

describe('a weight from the network', () => {
  test('is taken out of the metadata', () => {
    const [instance] = receive({ a: 1, 'shoal.weight': 0.5 }).getInstances('users')
    expect([instance?.weight, instance?.meta]).toEqual([0.5, { a: 1 }])
    expect(Object.isFrozen(instance?.meta)).toBe(true)
  })

  test.each([[-1], [Number.NaN], [Number.POSITIVE_INFINITY], ['1'], [null], [true], [[1]]])(
    'is counted and dropped if it is %s',
    (weight) => {
      const registry = receive({ 'shoal.weight': weight })
      expect(registry.getInstances('users')).toEqual([])
      expect(registry.inspect().drops.malformed).toBe(1)
    },
  )
})
