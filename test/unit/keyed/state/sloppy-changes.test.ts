/** `keyedState` refuses code in sloppy mode, which would ignore an assignment to a state, and no other code. */
import { compileFunction, createContext } from 'node:vm'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { KeyedStoreScene, Lots } from '../../../support/add-ons/keyed-store-scene.ts'

const REMEDY = "put 'use strict' at the top"
let args: unknown[]
beforeEach(async () => {
  args = [await new KeyedStoreScene().net.node(), Lots, { store: memoryStore() }]
})

/** Runs `code` as Node.js runs a CommonJS file. Jest does the same in a context of its own. */
function run(code: string, options: Parameters<typeof compileFunction>[2] = {}): unknown {
  return compileFunction(code, ['keyedState', 'args'], options)(keyedState, args)
}

const CALLS = [
  ['a direct call', 'return keyedState(...args)'],
  ['a call of a bound function', 'return keyedState.bind(null, args[0])(...args.slice(1))'],
  ['a call in the style of a bundler', 'return (0, { keyedState }.keyedState)(...args)'],
  ['a call in an arrow function', 'return (() => keyedState(...args))()'],
]

it.each(CALLS)('refuses %s in sloppy mode, and accepts it in strict mode', (_name, code) => {
  for (const options of [{}, { parsingContext: createContext() }]) {
    expect(() => run(code, options)).toThrow(REMEDY)
    expect(run(`'use strict'; ${code}`, options)).toHaveProperty('update')
  }
})

it.each([
  ['a strict module inside a sloppy bundle', "return (function () { 'use strict'; return keyedState(...args) })()"],
  ['a class in a sloppy file', 'return new (class { state = keyedState(...args) })().state'],
])('accepts %s', (_name, code) => {
  expect(run(code)).toHaveProperty('update')
})

it('refuses sloppy mode in a program that has changed its stack traces, and keeps those settings', () => {
  const { prepareStackTrace, stackTraceLimit } = Error
  onTestFinished(() => void Object.assign(Error, { prepareStackTrace, stackTraceLimit }))
  const own = { prepareStackTrace: () => 'own format', stackTraceLimit: 0 }
  Object.assign(Error, own)
  expect(() => run('return keyedState(...args)')).toThrow(REMEDY)
  expect([Error.prepareStackTrace, Error.stackTraceLimit]).toEqual(Object.values(own))
})
