import { describe, expect, it } from 'vitest'
import { LinkedList } from '../../../src/base/linked-list.ts'

const values = (list: LinkedList<string>): string => Array.from(list, ({ value }) => value).join('')

describe('a linked list', () => {
  it('keeps insertion order across removals, and ignores a second removal', () => {
    const list = new LinkedList<string>()
    const [a, b, c, d] = [...'abcd'].map((value) => list.add(value))
    expect([values(list), list.size, list.first]).toEqual(['abcd', 4, a])
    expect([list.remove(b!), list.remove(b!), values(list)]).toEqual([true, false, 'acd'])
    expect([list.remove(d!), list.remove(d!), values(list)]).toEqual([true, false, 'ac'])
    expect([list.remove(a!), list.remove(a!), values(list)]).toEqual([true, false, 'c'])
    list.add('e')
    expect([values(list), list.size, list.first]).toEqual(['ce', 2, c])
    for (const node of list) list.remove(node)
    expect([values(list), list.size, list.first]).toEqual(['', 0, undefined])
    list.add('f')
    expect(values(list)).toBe('f')
  })

  it('moves a node to the end, unless the node was removed', () => {
    const list = new LinkedList<string>()
    const [a, b, c] = [...'abc'].map((value) => list.add(value))
    for (const node of [a, c, c]) list.moveToEnd(node!)
    expect([values(list), list.size, list.first]).toEqual(['bac', 3, b])
    list.remove(b!)
    list.moveToEnd(b!)
    expect([values(list), list.size, list.first]).toEqual(['ac', 2, a])
  })

  it('adds a value at the front, even of an empty list', () => {
    const list = new LinkedList<string>()
    const b = list.addFirst('b')
    list.add('c')
    const a = list.addFirst('a')
    expect([values(list), list.size, list.first]).toEqual(['abc', 3, a])
    for (const node of [a, b]) list.remove(node)
    expect([values(list), list.size]).toEqual(['c', 1])
  })

  it('clears the links of a removed node', () => {
    const list = new LinkedList<string>()
    const nodes = [...'abc'].map((value) => list.add(value))
    list.remove(nodes[1]!)
    expect(nodes[1]).toEqual({ value: 'b', before: undefined, after: undefined })
  })
})
