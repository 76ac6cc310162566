import { Temporal } from 'temporal-polyfill'
import { expect, it } from 'vitest'
import { plainData } from '../../../src/nestjs/plain-data.ts'

it('copies a key named __proto__ as data, without changing the prototype of the copy', () => {
  const text = '{"__proto__":{"isAdmin":true},"id":1}'
  const copy = plainData(JSON.parse(text))
  expect(Object.getPrototypeOf(copy)).toBe(Object.prototype)
  expect(JSON.stringify(copy)).toBe(text)
})

it('converts instances inside arrays, drops methods, and keeps the values that shoal can send', () => {
  class Item {
    readonly name = 'tea'
    readonly describe = (): string => this.name
  }
  const kept = [new Date(0), Buffer.from('a'), new ArrayBuffer(1), new Map([[1, 2]]), new Set([1]), new Error('kept')]
  const copy = plainData({ items: [new Item(), { toJSON: () => 'milk' }], kept }) as { kept: unknown[] }
  expect(copy).toStrictEqual({ items: [{ name: 'tea' }, 'milk'], kept })
  for (const [index, value] of kept.entries()) expect(copy.kept[index]).toBe(value)
})

it('keeps a Temporal value, which the codec sends with its class', () => {
  const due = new Temporal.PlainDate(2030, 1, 1)
  expect((plainData({ due }) as { due: unknown }).due).toBe(due)
})
