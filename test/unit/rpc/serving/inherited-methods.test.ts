/** Which of the methods that an implementation inherits can be called. */
import { EventEmitter } from 'node:events'
import { createServer, Server } from 'node:net'
import { Readable } from 'node:stream'
import semver from 'semver'
import { expect, it } from 'vitest'
import { methodNames } from '../../../../src/rpc/index.js'
import { endOf, serving } from '../../../support/rpc/serving.js'

/** Returns the subset of `names` that can be called. */
function callable(methods: object, names: readonly string[], only?: readonly string[]): string[] {
  const { begin } = serving(methods, only === undefined ? {} : { only })
  return names.filter((method) => endOf(begin({ method, args: [] })) !== 'NO_METHOD no')
}

class Emitting extends EventEmitter {
  base(): void {}
}
class Users extends Emitting {
  lookUp(): void {}
}

/** Creates an instance of an application class that extends `Base` and adds the method `lookUp`. */
function subclassInstance(Base: new (...args: never[]) => object, ...args: unknown[]): object {
  const Subclass = class extends (Base as new (...given: unknown[]) => object) {
    lookUp(): void {}
  }
  return new Subclass(...args)
}

it.each<[string, object, string[], string]>([
  ['EventEmitter, through a class of the application', new Users(), ['base', 'lookUp'], 'removeAllListeners'],
  ['an emitter itself', Object.assign(new EventEmitter(), { lookUp: () => 1 }), ['lookUp'], 'emit'],
  ['a stream', subclassInstance(Readable), ['lookUp'], 'destroy'],
  ['a server', subclassInstance(Server), ['lookUp'], 'close'],
  ['a global class', subclassInstance(EventTarget), ['lookUp'], 'dispatchEvent'],
  ['a class of JavaScript', subclassInstance(Map), ['lookUp'], 'clear'],
  ['a class of a package', subclassInstance(semver.SemVer, '1.0.0'), ['lookUp'], 'inc'],
])('methods inherited from %s cannot be called', (_what, methods, names, inherited) => {
  expect(methodNames(methods)).toEqual(names)
  expect(callable(methods, [...names, inherited])).toEqual(names)
})

it('the error explains why an inherited method is excluded, unless a contract excludes the method', () => {
  const messageOf = (only?: readonly string[]): string => {
    const { begin } = serving(new Users(), only === undefined ? {} : { only })
    const [outcome] = begin({ method: 'emit', args: [] }).outcomes
    return outcome?.ok === false ? outcome.error.message : ''
  }
  expect(messageOf()).toMatch(
    /has no method 'emit' in '.*'; the method is inherited from a class of Node.js or of a package, .* only if a contract/,
  )
  expect(messageOf(['lookUp'])).toMatch(/has no method 'emit' in '[^']*'$/)
})

it('a contract may name inherited methods', () => {
  expect(callable(new Users(), ['listenerCount', 'emit'], ['listenerCount'])).toEqual(['listenerCount'])
})

it('an instance of a class from a package can be provided itself', () => {
  expect(methodNames(new semver.SemVer('1.0.0'))).toContain('compare')
  expect(methodNames(createServer())).toEqual([])
})

it('getters, fields without a function, and properties that cannot be inspected are not methods', () => {
  const closed = new Proxy(
    {},
    {
      getOwnPropertyDescriptor: () => {
        throw new Error('closed')
      },
    },
  )
  expect(callable(closed, ['get'])).toEqual([])
  const accessor = { get: () => expect.fail('it must not run') }
  expect(methodNames(Object.create(null, { a: { value: () => 1 }, b: { value: 2 }, c: accessor }))).toEqual(['a'])
})
