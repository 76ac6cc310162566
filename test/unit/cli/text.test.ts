/** Tests terminal formatting and the resolution of CLI settings. */
import { readFileSync } from 'node:fs'
import { Temporal } from 'temporal-polyfill'
import { describe, expect, it } from 'vitest'
import { parseCommandLine, textOption } from '../../../src/cli/arguments.ts'
import { ALL_OPTIONS } from '../../../src/cli/command-table.ts'
import { resolveSettings } from '../../../src/cli/settings.ts'
import { formatDuration, formatTable, jsonLine, sanitize, truncate, widthOf } from '../../../src/cli/text.ts'
import { resolveOptions } from '../../../src/node/options/resolve-options.ts'
import { VERSION } from '../../../src/node/version.ts'

describe('terminal formatting', () => {
  it('escapes control characters in text and JSON', () => {
    expect(sanitize('a\u001b[31m\u009b\r\n\u202eb\u2028')).toBe('a\\u{1b}[31m\\u{9b}\\u{d}\\u{a}\\u{202e}b\\u{2028}')
    const value = { name: '\u001b\u009b\u202e', size: 5n, ids: new Set([1]) }
    expect(jsonLine(value)).toBe('{"name":"\\u001b\\u009b\\u202e","size":"5","ids":[1]}')
    expect(JSON.parse(jsonLine({ name: value.name }))).toEqual({ name: value.name })
    expect(jsonLine(undefined)).toBe('null')
  })

  it('keeps the joiners of ordinary text and emoji, and escapes those that could disguise a name', () => {
    const scotland = '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}'
    for (const text of ['سفارش\u200cها', 'API\u200cها', 'क्\u200dष', '👩🏽\u200d💻', scotland])
      expect([sanitize(text), jsonLine(text)]).toEqual([text, `"${text}"`])
    expect(sanitize('a\u200db س\u202eس\u2067 a\u{e0067}')).toBe('a\\u{200d}b س\\u{202e}س\\u{2067} a\\u{e0067}')
    expect(widthOf('سفارش\u200cها')).toBe(7)
  })

  it('writes a Temporal value as its text in JSON, even as the key of a Map', () => {
    const day = Temporal.PlainDate.from('2030-01-31')
    expect(jsonLine(new Map([[day, new Set([day])]]))).toBe('{"2030-01-31":["2030-01-31"]}')
  })

  it('aligns columns, and fills empty cells', () => {
    expect(
      formatTable([
        ['NAME', 'N'],
        ['日本', '1'],
        ['', '2'],
      ]),
    ).toEqual(['NAME  N', '日本  1', '-     2'])
    expect(truncate('日本語', 5)).toBe('日本…')
    expect([45_000, 720_000, 9e6, 9e8].map(formatDuration)).toEqual(['45s', '12m', '2h', '10d'])
  })
})

describe('CLI settings', () => {
  const parse = (...words: string[]) => parseCommandLine(words, ALL_OPTIONS).parsed

  it('keep names that look like numbers', () => {
    expect(resolveSettings(parse('members', '--cluster', '007'), {}).cluster).toBe('007')
    expect(resolveSettings(parse('--cluster=1e3'), {}).cluster).toBe('1e3')
    const words = ['call', 'users.get', '7', '--timeout', '7', '--cluster', '007', '--name=7.0', '--node', '0x7']
    const given = parse(...words)
    expect(resolveSettings(given, {})).toMatchObject({ cluster: '007', name: '7.0', timeoutMs: 7_000 })
    expect(textOption('node', given)).toBe('0x7')
    expect(resolveSettings(parse('--seed', '1e3', '--seed=b'), {}).seeds).toEqual(['1e3', 'b'])
  })

  it.each([
    { SHOAL_CLUSTER: '"shop"', SHOAL_SEEDS: '"a:1 b:2"', SHOAL_KEYS: "'x','y'" },
    { SHOAL_CLUSTER: ' shop\n', SHOAL_SEEDS: 'a:1\nb:2\n', SHOAL_KEYS: 'x y\r\n' },
  ])('are parsed from the environment in the same way as by nodes: %j', (env) => {
    const { cluster, seeds, keys } = resolveOptions({}, { env, hostname: 'host', random: () => 0 })
    expect({ cluster, seeds, keys }).toEqual({ cluster: 'shop', seeds: ['a:1', 'b:2'], keys: ['x', 'y'] })
    expect(resolveSettings({}, env)).toMatchObject({ cluster, seeds, keys })
    expect(resolveSettings(parse('--seed', 'a:1 b:2'), {}).seeds).toEqual(seeds)
  })

  it('prefer options to environment variables', () => {
    const env = { SHOAL_SEEDS: 'a:1, b:2', SHOAL_CLUSTER: 'shop', SHOAL_KEYS: 'x,y' }
    expect(resolveSettings({}, env)).toMatchObject({ seeds: ['a:1', 'b:2'], cluster: 'shop', keys: ['x', 'y'] })
    expect(resolveSettings(parse('--seed', 'c:3', '--seed=d:4'), env).seeds).toEqual(['c:3', 'd:4'])
  })
})

it('VERSION matches the version in package.json', () => {
  expect(JSON.parse(readFileSync('package.json', 'utf8')).version).toBe(VERSION)
})

it.each(['\n', '\r\n', '\r'])('SHOAL_HEADERS accepts the line ending %j', (end) => {
  const { headers } = resolveSettings({}, { SHOAL_HEADERS: `user=ada${end}token: abc${end}` })
  expect(headers).toEqual({ user: 'ada', token: 'abc' })
})
