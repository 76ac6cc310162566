/** Each architecture check reports the violation that it exists for, and accepts similar code that is permitted. */
import { expect, it } from 'vitest'
import {
  checkAddOns,
  checkCore,
  checkCycles,
  checkFolders,
  checkPurity,
  internalMembers,
  parse,
  usedMembers,
} from './checks.ts'

const one = (text: string, path = 'src/a.ts') => [parse(path, text)]
const all = (files: Record<string, string>) => Object.entries(files).map(([path, text]) => parse(path, text))

it.each([
  ["import { readFileSync } from 'node:fs'", 'node'],
  ["import type { Socket } from 'node:net'", 'node'],
  ["import { createServer } from 'node:net'", 'sockets'],
  ["export const load = () => process.getBuiltinModule('node:fs')", 'node'],
  ["import x from 'left-pad'", 'package'],
  ["import retry from 'p-retry'", 'retry'],
  ['export const later = { run: setImmediate }', 'timers'],
  ['export const timers = { queueMicrotask }', 'timers'],
  ['export const now = Date.now', 'clock'],
  ['new Date()', 'clock'],
  ['Math.random()', 'random'],
  ['const { env } = process', 'process'],
  ["process.env['HOME']", 'env'],
])('a pure file with %s is refused', (text, capability) => {
  expect(checkPurity(one(text), {})).toEqual([expect.stringMatching(`^src/a.ts:1 .* needs '${capability}'$`)])
})

it.each([
  'export const at = (value: number) => new Date(value)',
  'export function run(process: () => void): void { process() }',
  'export class Clock { performance = 1; fetch(): number { return this.performance } }',
  'export type Timer = ReturnType<typeof setTimeout>',
  'export const table = { process: 1, console: 2 }\nexport const sum = table.process + table.console',
])('a pure file may have %s', (text) => {
  expect(checkPurity(one(text), {})).toEqual([])
})

it('refuses a file of the core that loads a shell through another file, and a core path that matches no file', () => {
  const sources = all({
    'src/shell.ts': 'export const now = Date.now',
    'src/x/index.ts': "export { now } from '../shell.ts'",
    'src/a.ts': "import { now } from './x/index.ts'",
    'src/b.ts': "import type { now } from './shell.ts'",
  })
  expect(checkCore(sources, ['src/a.ts', 'src/b.ts', 'src/gone/'], { 'src/shell.ts': ['clock'] })).toEqual([
    'the core loads a shell: src/a.ts -> src/x/index.ts -> src/shell.ts',
    'src/gone/ is listed and does not exist',
  ])
})

it('a list of shells that grants more than is used is refused', () => {
  const sources = all({ 'src/a.ts': 'Date.now()', 'src/b.ts': 'export const b = 1' })
  expect(checkPurity(sources, { 'src/a.ts': ['clock', 'timers'], 'src/b.ts': [], 'src/gone.ts': [] })).toEqual([
    "src/a.ts does not use 'timers'",
    'src/b.ts is listed and pure',
    'src/gone.ts is listed and does not exist',
  ])
})

it('refuses an import that the table does not permit or that bypasses an index file, and a table with a cycle or an unused entry', () => {
  const sources = all({
    'src/node/a.ts': "import { x } from '../rpc/index.ts'\nimport { y } from '../rpc/y.ts'",
    'src/rpc/a.ts': "import type { z } from '../node/a.ts'\nimport { b } from '../base/b.ts'",
  })
  const index = 'src/node/a.ts must import src/rpc/index.ts, not src/rpc/y.ts'
  expect(checkFolders(sources, { node: ['rpc'], rpc: [] })).toEqual([
    index,
    'src/rpc/a.ts must not import src/node/a.ts',
  ])
  expect(checkFolders(sources, { node: ['rpc'], rpc: ['node', 'events'], events: [] })).toEqual([
    index,
    'src/rpc never imports src/events',
    'folders in a cycle: node, rpc',
  ])
})

it('refuses an import of an add-on, even of types, that is not on the permitted list', () => {
  const text = "import { a } from '../index.ts'\nimport { b } from './b.ts'\nimport type { c } from '../node/c.ts'"
  expect(checkAddOns(one(text, 'src/once/a.ts'), ['src/index.ts'])).toEqual([
    'src/once/a.ts must not import src/node/c.ts',
  ])
})

it('refuses a cycle of files, even if one of its imports is a type import', () => {
  const files = { 'src/a.ts': "import { b } from './b.ts'", 'src/c.ts': "import { b } from './b.ts'" }
  expect(checkCycles(all({ ...files, 'src/b.ts': '' }))).toEqual([])
  expect(checkCycles(all({ ...files, 'src/b.ts': "import type { a } from './a.ts'" }))).toEqual([
    'src/a.ts -> src/b.ts -> src/a.ts',
  ])
})

it('finds the uses of internal members, but not the members of other objects with the same name', () => {
  const internal = internalMembers(
    'class A {\n/** @internal */ get hasWork() {}\n/** @internal */ remove() {}\n/** Public. */ stop() {} }',
  )
  expect(internal).toEqual(['hasWork', 'remove'])
  expect(usedMembers('const { hasWork } = node; this.#registration?.remove()', internal)).toEqual(internal)
  expect(usedMembers('list.remove(item); registration.stop()', internal)).toEqual([])
})
