import { describe, expect, it } from 'vitest'
import { bindFirstFree, parseBind } from '../../../src/base/port-range.ts'

describe('parseBind', () => {
  it.each([
    ['0.0.0.0:7946-7961', { host: '0.0.0.0', port: 7946, lastPort: 7961 }],
    ['[::]:7946-7961', { host: '::', port: 7946, lastPort: 7961 }],
    ['web-1:7946 - 7961', { host: 'web-1', port: 7946, lastPort: 7961 }],
    ['web-1:7946-7946', { host: 'web-1', port: 7946 }],
    ['ip-10-0-0-5', { host: 'ip-10-0-0-5', port: 1 }],
  ])('reads %s', (text, expected) => {
    expect(parseBind('bind', text, 1)).toStrictEqual(expected)
  })

  it.each([
    ['7946-7961', 'add a host, as in 127.0.0.1:7946-7961'],
    [':7946-7961', 'add a host'],
    ['host:7961-7946', 'lower port first'],
    ['host:0-10', 'from 1 to 65535'],
    ['host:65530-65536', 'from 1 to 65535'],
    ['host:2000-3024', '1025 ports, but the limit is 1024'],
    ['host:7946–7961', 'typographic dash'],
    ['host:7946-', 'a range such as host:7946-7961'],
    ['host:7946..7961', 'a range such as host:7946-7961'],
  ])('rejects %s and shows the fix', (text, fix) => {
    expect(() => parseBind('bind', text, 1)).toThrow(`bind '${text}'`)
    expect(() => parseBind('bind', text, 1)).toThrow(fix)
  })
})

describe('bindFirstFree', () => {
  /** Binds the ports from 80 to `lastPort`. The first ports fail with these codes. */
  const bindWith = (codes: readonly string[], lastPort: number): Promise<number> =>
    bindFirstFree('bind', { host: 'web', port: 80, lastPort }, async ({ port }) => {
      const code = codes[port - 80]
      if (code !== undefined) throw Object.assign(new Error('failed'), { code })
      return port
    })

  it('skips ports that are in use or reserved', async () => {
    expect(await bindWith(['EACCES', 'EADDRINUSE', 'EACCES'], 90)).toBe(83)
  })

  it.each([
    ['an error that no other port avoids', ['EADDRINUSE', 'EADDRNOTAVAIL'], 90, 'EADDRNOTAVAIL', "'web:81'"],
    ['a single port that is reserved', ['EACCES'], 80, 'EACCES', 'Windows reserves some port ranges'],
    ['a range that is reserved', ['EACCES', 'EACCES'], 81, 'EACCES', 'denied for all 2 ports: set another range'],
    ['a range that is in use', ['EADDRINUSE', 'EADDRINUSE'], 81, 'EADDRINUSE', 'all 2 ports are in use'],
    ['a range that is partly reserved', ['EADDRINUSE', 'EACCES'], 81, 'EADDRINUSE', 'in use (1) or reserved (1)'],
  ])('explains %s', async (_what, codes, lastPort, code, text) => {
    await expect(bindWith(codes, lastPort)).rejects.toMatchObject({ code, message: expect.stringContaining(text) })
  })
})
