import { expect, it } from 'vitest'
import { type Key, KeyTable, keyBytes } from '../../../../src/rpc/codec/keys.js'

/** Offers a key twice, because the table refuses every third new key. */
const add = (table: KeyTable, text: string): Key | undefined => table.intern(text) ?? table.intern(text)

it('the key table finds a key of each length, but not if one bit differs or the key is truncated', () => {
  for (let length = 1; length <= 62; length++) {
    const table = new KeyTable()
    const key = add(table, 'k'.repeat(length)) as Key
    table.index(key)
    const view = new DataView(Uint8Array.of(...keyBytes(key.text), 0xff, 0xff, 0xff).buffer)
    expect(table.find(view, 0, view.byteLength)).toBe(key)
    expect(table.find(view, 0, key.size - 1)).toBeUndefined()
    for (let bit = 0; bit < 8 * key.size; bit++) {
      const changed = new DataView(view.buffer.slice(0))
      changed.setUint8(bit >> 3, view.getUint8(bit >> 3) ^ (1 << (bit & 7)))
      if (table.find(changed, 0, view.byteLength) !== undefined) expect.fail(`bit ${bit} of ${key.text} was ignored`)
    }
  }
})

it('a full key table refuses new keys, and eventually drops its old keys to accept them', () => {
  const table = new KeyTable()
  const keys = Array.from({ length: 5_000 }, (_, i) => add(table, `old${i}`))
  expect(keys.filter((key) => key !== undefined)).toHaveLength(4_096)
  expect(add(table, 'old0')).toBe(keys[0])
  for (let i = 0; i < 40_000; i++) table.intern('new')
  expect(table.intern('new')?.text).toBe('new')
  expect(add(table, 'old0')).not.toBe(keys[0])
})
