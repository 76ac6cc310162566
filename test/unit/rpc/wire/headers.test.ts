import { describe, expect, it } from 'vitest'
import { headersFit, mergeHeaders, traceparentOf } from '../../../../src/rpc/wire/headers.ts'

const filled = (count: number, value = 'x'): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`h${i}`, value]))

describe('the headers of a call', () => {
  it('override the inherited headers, and are frozen and have no prototype', () => {
    const merged = mergeHeaders({ a: '1', b: '1' }, { b: '2', c: '2' })
    expect({ ...merged }).toEqual({ a: '1', b: '2', c: '2' })
    expect(Object.isFrozen(merged)).toBe(true)
    expect(merged?.['toString']).toBeUndefined()
  })

  it('are undefined when there are none', () => {
    for (const [inherited, own] of [
      [undefined, undefined],
      [{}, {}],
      [undefined, {}],
    ]) {
      expect(mergeHeaders(inherited, own)).toBeUndefined()
    }
  })

  it.each<[string, unknown, RegExp]>([
    ['a list', ['a'], /must be an object of strings, got an array/],
    ['a number', { a: 5 }, /header 'a' must be a string, got 5/],
    ['an empty name', { '': 'x' }, /must not be empty/],
    ['a name over 255 bytes', { ['n'.repeat(256)]: 'x' }, /at most 255 bytes/],
    ['__proto__', JSON.parse('{"__proto__":"x"}'), /must not be __proto__/],
    ['65 of them', filled(65), /at most 64 headers/],
    ['16 KiB of them', filled(2, 'x'.repeat(8_192)), /total size of 16384 bytes/],
  ])('cannot be %s', (_what, own, message) => {
    const merge = () => mergeHeaders(undefined, own)
    expect(merge).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT', executed: 'no' }))
    expect(merge).toThrow(message)
  })

  it('are measured in bytes of UTF-8, exactly up to the limit', () => {
    const full = { a: `${'€'.repeat(5_459)}xx` }
    expect({ ...mergeHeaders(undefined, full) }).toEqual(full)
    expect(() => mergeHeaders(undefined, { a: `${full.a}x` })).toThrow(/total size of 16384 bytes/)
    expect([8, 7].map((bytesMax) => headersFit({ a: '€' }, bytesMax))).toEqual([true, false])
  })

  it('count the inherited ones against the limit', () => {
    expect(() => mergeHeaders(filled(64), { h0: 'replaced' })).not.toThrow()
    expect(() => mergeHeaders(filled(64), { own: 'x' })).toThrow(/including those inherited/)
  })

  it('pass on an inherited __proto__ header as plain text', () => {
    const inherited = Object.assign(Object.create(null), JSON.parse('{ "__proto__": "polluted" }'))
    const merged = mergeHeaders(inherited, { own: 'x' })
    expect(Object.keys(merged ?? {}).sort()).toEqual(['__proto__', 'own'])
    expect(Object.getPrototypeOf(merged)).toBeNull()
    expect(({} as Record<string, unknown>)['polluted']).toBeUndefined()
  })

  it('inherit tracestate only within the same trace', () => {
    const parent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
    const inherited = { traceparent: parent, tracestate: 'vendor=1' }
    const child = { traceparent: '00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01' }
    expect({ ...mergeHeaders(inherited, child) }).toEqual({ ...child, tracestate: 'vendor=1' })
    const other = { traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01' }
    expect({ ...mergeHeaders(inherited, other) }).toEqual(other)
    const whole = { ...other, tracestate: 'mine=2' }
    expect({ ...mergeHeaders(inherited, whole) }).toEqual(whole)
  })

  it('match the names of the trace context headers case-insensitively', () => {
    const parent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
    const other = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'
    expect(traceparentOf({ a: 'x', Traceparent: parent })).toBe(parent)
    const inherited = { TraceParent: parent, TraceState: 'vendor=1', user: 'ann' }
    expect({ ...mergeHeaders(inherited, { traceparent: other }) }).toEqual({ traceparent: other, user: 'ann' })
  })
})
