import { describe, expect, it } from 'vitest'
import { bindFirstFree, parseBind } from '../../../src/base/port-range.js'

describe('parseBind', () => {
  it.each([
    ['0.0.0.0:7946-7961', { host: '0.0.0.0', port: 7946, lastPort: 7961 }],
    ['[::]:7946-7961', { host: '::', port: 7946, lastPort: 7961 }],
    ['web-1:7946 - 7961', { host: 'web-1', port: 7946, lastPort: 7961 }],
    ['web-1:7946–7961', { host: 'web-1', port: 7946, lastPort: 7961 }],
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
    ['host:7946-', 'a range such as host:7946-7961'],
    ['host:7946..7961', 'a range such as host:7946-7961'],
  ])('rejects %s and shows the fix', (text, fix) => {
    expect(() => parseBind('bind', text, 1)).toThrow(`bind '${text}'`)
    expect(() => parseBind('bind', text, 1)).toThrow(fix)
  })
})

it('bindFirstFree stops at an error other than EADDRINUSE', async () => {
  const bind = ({ port }: { readonly port: number }): Promise<never> =>
    Promise.reject(Object.assign(new Error('failed'), { code: port === 80 ? 'EADDRINUSE' : 'EACCES' }))
  const bound = bindFirstFree('bind', { host: 'web', port: 80, lastPort: 90 }, bind)
  await expect(bound).rejects.toMatchObject({ code: 'EACCES', message: expect.stringContaining("'web:81'") })
})
