/** A semicolon separates the items of a list, but at the start of a line it comments the line out. */
import { expect, it } from 'vitest'
import { resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import { temporaryFile } from '../../../support/temporary-file.ts'

const resolved = (env: Record<string, string>) =>
  resolveOptions({}, { env: { SHOAL_CLUSTER: 'shop', ...env }, hostname: 'host', random: () => 0 })
const [OLD, NEW] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64')) as [string, string]

it.each([
  ['; old:1\nnew:2', ['new:2']],
  ['new:2\r\n  ;old:1, old:3\r\n', ['new:2']],
  [';old:1\rnew:2', ['new:2']],
  ['\uFEFF;old:1\nnew:2', ['new:2']],
  ['old:1;\nnew:2', ['old:1', 'new:2']],
  [';new:2\n', ['new:2']],
])('reads SHOAL_SEEDS=%j as %j', (text, seeds) => {
  expect(resolved({ SHOAL_SEEDS: text }).seeds).toEqual(seeds)
})

it('ignores a key, a token and an address block that a semicolon comments out', () => {
  const secrets = `; ${OLD}\n${NEW}`
  const env = { SHOAL_KEYS: secrets, SHOAL_OPERATOR_TOKENS: secrets, SHOAL_ALLOW: '10.0.0.0/8\n;0.0.0.0/0' }
  expect(resolved(env)).toMatchObject({ keys: [NEW], operators: { tokens: [NEW] }, allow: ['10.0.0.0/8'] })
  expect(resolved({ SHOAL_KEYS_FILE: temporaryFile(secrets) }).keys).toEqual([NEW])
})

it.each([`;${OLD}\n`, `# retired\n; ${OLD}\n`])('refuses the key file %j, whose only key is commented out', (text) => {
  expect(() => resolved({ SHOAL_KEYS_FILE: temporaryFile(text) })).toThrow('holds no key')
})
