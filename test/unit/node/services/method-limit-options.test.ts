import { describe, expect, test } from 'vitest'
import { defineService, method, stream } from '../../../../src/index.ts'
import { resolveMethodLimits } from '../../../../src/node/services/method-limits.ts'
import { contractAnnounced } from '../../../../src/rpc/index.ts'

const Reports = defineService(
  'reports',
  { version: '1.0.0' },
  { get: method(), build: method({ maxInFlight: 5 }), rows: stream({ maxInFlight: 2 }) },
)
const listMethods = (): string[] => Object.keys(Reports.methods)

describe('the maxInFlight option of a method', () => {
  test('is read from the methods and streams of a contract', () => {
    const limits = resolveMethodLimits(Reports.methods, undefined, listMethods)
    expect(Object.fromEntries(limits ?? [])).toEqual({ build: 5, rows: 2 })
  })

  test('is overridden by the options of provide', () => {
    const limits = resolveMethodLimits(Reports.methods, { build: { maxInFlight: 9 }, rows: {} }, listMethods)
    expect(Object.fromEntries(limits ?? [])).toEqual({ build: 9, rows: 2 })
  })

  test('can be set for a service without a contract', () => {
    expect(resolveMethodLimits(undefined, undefined, listMethods)).toBeUndefined()
    expect(resolveMethodLimits(undefined, { get: { maxInFlight: 1 } }, listMethods)).toEqual(new Map([['get', 1]]))
  })

  test('is not gossiped', () => {
    expect(contractAnnounced(Reports)).toBeUndefined()
  })

  test.each([0, 1.5, Number.POSITIVE_INFINITY])('is rejected if it is %s', (maxInFlight) => {
    const message = `maxInFlight must be a whole number from 1, got ${maxInFlight}`
    expect(() => method({ maxInFlight })).toThrow(message)
    expect(() => stream({ maxInFlight })).toThrow(message)
    expect(() => resolveMethodLimits(undefined, { get: { maxInFlight } }, listMethods)).toThrow(
      `methods.get.${message}`,
    )
  })

  test('is rejected for a method that the service does not have', () => {
    expect(() => resolveMethodLimits(Reports.methods, { biuld: { maxInFlight: 1 } }, listMethods)).toThrow(
      "unknown option of methods: 'biuld'; the names are get, build, rows",
    )
  })
})
