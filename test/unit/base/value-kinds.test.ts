import { runInNewContext } from 'node:vm'
import { Temporal } from 'temporal-polyfill'
import { expect, it } from 'vitest'
import { exactKindOf, isPlainObject, kindOf } from '../../../src/base/value-kinds.ts'

const rawJson = (JSON as JSON & { rawJSON(text: string): object }).rawJSON('1')
const defaults = Object.assign(Object.create(null), { role: 'user' })

it.each<[name: string, value: object, kind: string, exactKind: string, isPlain: boolean]>([
  ['an object literal', {}, 'object', 'object', true],
  ['an object without a prototype', Object.create(null), 'object', 'other', true],
  ['an object of another realm', runInNewContext('({})'), 'object', 'other', true],
  ['an object with an empty prototype', Object.create(Object.create(null)), 'object', 'other', true],
  ['an object that inherits from a dictionary', Object.create(defaults), 'other', 'other', true],
  ['an object that inherits from a literal', Object.create({ role: 'user' }), 'other', 'other', false],
  ['a result of JSON.rawJSON', rawJson, 'other', 'other', false],
  ['a class instance', new (class {})(), 'other', 'other', false],
  ['an array', [], 'array', 'array', false],
  ['an array of another realm', runInNewContext('[]'), 'array', 'other', false],
  ['a Buffer', Buffer.alloc(1), 'binary', 'binary', false],
  ['an ArrayBuffer', new ArrayBuffer(1), 'binary', 'other', false],
  ['a SharedArrayBuffer', new SharedArrayBuffer(1), 'other', 'other', false],
  ['a date', new Date(0), 'date', 'date', false],
  ['a date of another realm', runInNewContext('new Date(0)'), 'date', 'other', false],
  ['a URL', new URL('https://example.com'), 'url', 'other', false],
  ['a Map', new Map(), 'map', 'map', false],
  ['an instance of a subclass of Map', new (class extends Map {})(), 'map', 'other', false],
  ['a Set', new Set(), 'set', 'set', false],
  ['an error of another realm', runInNewContext('new Error()'), 'error', 'other', false],
  ['an object that only inherits from Error', Object.create(Error.prototype), 'error', 'other', false],
  ['a Temporal value', new Temporal.PlainDate(2030, 1, 1), 'temporal', 'temporal', false],
])('classifies %s', (_name, value, ...expected) => {
  expect([kindOf(value), exactKindOf(value), isPlainObject(value)]).toEqual(expected)
})
