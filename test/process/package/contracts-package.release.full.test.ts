/** What the compiler and an editor show to the users of a contracts package that depends on the built package. */
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import ts from 'typescript'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const OPTIONS = { module: 'NodeNext', lib: ['ES2023'], strict: true, skipLibCheck: true, declaration: true, types: [] }

function contractSource(isChanged: boolean): string {
  const methods = Array.from({ length: 300 }, (_, index) => {
    const amount = isChanged && index === 299 ? 'cents' : 'amount'
    return `refund${index}: method<[{ id${index}: string; ${amount}?: number }], { order${index}: Order }>(),`
  })
  return `import { defineService, event, method } from 'shoal'
    export enum State { Open = 'open', ${isChanged ? "Held = 'held'" : ''} }
    export enum Size { Small, Large }
    export interface Order { at: Date; size: Size; parts: Order[]; ${isChanged ? 'note: string' : ''} }
    export const Orders = defineService('orders', { version: '1.0.0' }, {
      ${methods.join('\n')}
      /** Finds an order. @deprecated Use get. */
      find: method<[State], string>(),
      /** An order has changed. @deprecated Use updated. */
      changed: event<{ state: State }>(),
    })`
}

const CHECK = `import type { BreakingChanges } from 'shoal'
  import type { Orders as Released } from './released.mjs'
  import type { Orders } from './changed.mjs'
  export const none: Record<BreakingChanges<typeof Released, typeof Orders>, string> = {}`
const CALLER = `import type { ShoalNode } from 'shoal'
  import { Orders, State } from './released.mjs'
  export const call = (node: ShoalNode) => node.stub(Orders).find(State.Open)
  export const event = Orders.events.changed`

/** Typical mistakes, each with a part of the error that must point to it. */
const MISTAKES = Object.entries({
  'provide(Shop, { get: (id) => ({ total: id }) })': "Type 'string' is not assignable to type 'number'",
  'provide(Shop, { get: async (id) => ({ total: id }) })': "Types of property 'total' are incompatible",
  'provide(Shop, { get: (id: number) => ({ total: id }) })': "Types of parameters 'id' and 'id' are incompatible",
  'provide(Shop, {})': "Property 'get' is missing",
  'subscribe(Shop, { sold: (item: { id: number }) => item })': "Types of property 'id' are incompatible",
  'subscribe(Shop, { solt: () => {} })': "'solt' does not exist",
  'subscribe(Shop.events.sold, (item: { id: number }) => item)': "Types of property 'id' are incompatible",
  "subscribe('shop.*', () => {}, { queue: 'mail' })": "'queue' does not exist",
  'publish(Shop.events.sold, { id: 1 })': "Type 'number' is not assignable to type 'string'",
  'publish(Shop.events.sold, {}, { timeout: 1 })': "Property 'id' is missing",
  "publish('shop.sold', 1, { timeot: 1 })": "'timeot' does not exist",
})
const WRONG = `import { defineService, event, method, type ShoalNode } from 'shoal'
  declare const node: ShoalNode
  const Shop = defineService('shop', { version: '1.0.0' }, {
    get: method<[id: string], { total: number }>(),
    sold: event<{ id: string }>(),
  })
  ${MISTAKES.map(([call]) => `node.${call}`).join('\n')}`

let built: BuiltPackage
beforeAll(async () => {
  built = await BuiltPackage.make()
  const files = {
    'released.mts': contractSource(false),
    'changed.mts': contractSource(true),
    'check.mts': CHECK,
    'wrong.mts': WRONG,
    'tsconfig.json': JSON.stringify({ compilerOptions: OPTIONS, files: ['check.mts', 'wrong.mts'] }),
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(built.folder, name), text)
})
afterAll(() => built.remove())

describe.each(['typescript', 'tsc'])('with the compiler of the package %s', (compiler) => {
  let output: string
  let mistakes: string[]
  beforeAll(async () => {
    const args = [join(ROOT, 'node_modules', compiler, 'bin/tsc'), '--pretty', 'false', '--outDir', compiler]
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: built.folder }).catch((error) => error)
    ;[output, ...mistakes] = stdout.split(/^wrong\.mts/m)
  })

  it('a wrong handler or wrong event data gives one short error about the field', () => {
    expect(mistakes).toEqual(MISTAKES.map(([, text]) => expect.stringContaining(text)))
    for (const error of mistakes) {
      expect(error).not.toContain('overload')
      expect(error.length, error).toBeLessThan(600)
    }
  })

  it('one error names the two breaking changes among 300 changed methods', () => {
    expect(output.trim().split('\n')).toEqual([expect.stringMatching(/^check\.mts.*missing the following properties/)])
    // The compiler may truncate the type before the list.
    expect(JSON.parse(`[${output.split(/': (?=")/)[1]}]`).sort()).toEqual([
      "event changed: data.state can now be 'held'",
      'refund299: arguments[0].amount was removed',
    ])
  })

  it('an editor shows the comments and deprecations of built declarations on stubs and events', async () => {
    const file = join(built.folder, compiler, 'caller.mts')
    await writeFile(file, CALLER)
    const editor = ts.createLanguageService({
      getCompilationSettings: () => ts.convertCompilerOptionsFromJson(OPTIONS, built.folder).options,
      getScriptFileNames: () => [file],
      getScriptVersion: () => '1',
      getScriptSnapshot: (path) => ts.ScriptSnapshot.fromString(ts.sys.readFile(path) ?? ''),
      getCurrentDirectory: () => built.folder,
      getDefaultLibFileName: ts.getDefaultLibFilePath,
      readFile: ts.sys.readFile,
      fileExists: ts.sys.fileExists,
    })
    for (const [name, text] of Object.entries({ find: 'Finds an order.', changed: 'An order has changed.' })) {
      const hover = editor.getQuickInfoAtPosition(file, CALLER.indexOf(name))
      expect(hover).toMatchObject({ documentation: [{ text }], tags: [{ name: 'deprecated' }] })
    }
    const hints = editor.getSuggestionDiagnostics(file).map(({ messageText }) => messageText)
    expect(hints).toEqual(["'find' is deprecated.", "'changed' is deprecated."])
    editor.dispose()
  })
})
