/** Tests the commands that the CLI suggests, the errors of calls, and commands that have the name of a node. */
import { spawnSync } from 'node:child_process'
import { afterEach, describe, expect, it } from 'vitest'
import { createSuggest, decodeEscapes, quoteJson } from '../../../src/cli/suggestion.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

const cluster = new CliCluster()
afterEach(() => cluster.close())

const SHELLS = ['sh', 'zsh', 'cmd.exe', 'powershell.exe', 'pwsh'] as const
const isInstalled = (shell: string): boolean => spawnSync('exit 0', { shell }).status === 0

/** Returns the arguments that `shoal` receives if the suggested command in `text` is pasted into the shell. */
function paste(text: string, shell: string): string[] {
  const args = /run: npx shoal (.*)/.exec(text)?.[1]
  const script = temporaryFile('console.log(JSON.stringify(process.argv.slice(2)))', 'print.cjs')
  return JSON.parse(spawnSync(`node "${script}" ${args}`, { shell, encoding: 'utf8' }).stdout)
}

describe.for(SHELLS)('a suggested command in %s', (shell) => {
  it.skipIf(!isInstalled(shell))('passes on every name unchanged', () => {
    const names = ['a b', "it's", '"a"', '$HOME', '`a`', '%PATH%', 'a!b', 'a&b|c', 'a,b;c', '*', '~', '#', '@a', '=a']
    names.push('007', '1e3', '[::1]:1', 'a\nb', 'a\\', 'a\\\\b', 'a\\$', '\\u{41}', 'C:\\a b\\.env', 'é “a”', '-a.b')
    const words = paste(createSuggest([['cluster', '-c d']])('forget', ...names), shell)
    expect(words.map(decodeEscapes)).toEqual(['forget', '--cluster=-c d', '--', ...names])
  })
})

it('quotes a JSON argument for Windows without single quotes, and leaves the escapes of JSON alone', () => {
  expect(decodeEscapes(quoteJson('{"a":"$"}', 'win32').slice(1, -1))).toBe('{"a":"$"}')
  expect(quoteJson('"a"', 'win32')).toBe('"\\u{22}a\\u{22}"')
  expect(decodeEscapes('"\\\\u{41}"')).toBe('"\\\\u{41}"')
})

it('suggests a command that reaches the same cluster, without printing a secret', async () => {
  const key = Buffer.alloc(32, 7).toString('base64')
  cluster.keys = [key]
  const api = await cluster.start('-my $api')
  await api.provide('users', { get: () => 1 })
  const unset = { SHOAL_CLUSTER: undefined, SHOAL_SEEDS: undefined, SHOAL_KEYS: undefined }
  const options = ['--cluster', 'shop', '--seed', api.address, '--env', temporaryFile(`SHOAL_KEYS=${key}`, 'my env')]
  const { err } = await cluster.shoal(['drain', ...options, '--header', 'token=secret', '--', api.name], unset)
  expect(err).toContain('add your --header and run: npx shoal resume')
  for (const secret of [key, 'secret']) expect(err).not.toContain(secret)
  const suggested = paste(err, process.platform === 'win32' ? 'cmd.exe' : 'sh')
  expect((await cluster.shoal(['doctor', ...options], unset)).out).toContain(/run: .*/.exec(err)?.[0])
  expect((await cluster.shoal(suggested, unset)).code).toBe(0)
  expect(api.health().drained).toBeUndefined()
})

it('call shows the code and data of an error, and keeps its text on one line', async () => {
  const api = await cluster.start('api')
  const thrown = { code: 'NO_ORDER', data: { id: '4\n2' } }
  await api.provide('orders', { get: () => Promise.reject(Object.assign(new Error('gone\nforged'), thrown)) })
  const { code, out, err } = await cluster.shoal('call orders.get')
  expect([code, out]).toEqual([1, ''])
  expect(err.split('\n')).toEqual([
    expect.stringMatching(/^REMOTE: .*gone\\u\{a\}forged \(it ran\)$/),
    '  code: NO_ORDER',
    '  data: {"id":"4\\n2"}',
  ])
  const json = await cluster.shoal('call orders.get --json')
  expect(json.code).toBe(1)
  expect(JSON.parse(json.out)).toMatchObject({
    error: { code: 'REMOTE', executed: 'yes', node: 'api', remote: thrown },
  })
})

it('a command with the name of a node lists its services, and explains why it cannot call it or join', async () => {
  const api = await cluster.start('api')
  await api.provide('numbers', { negate: (value: number) => -value })
  expect(await cluster.shoal('call numbers.negate --name ops -- -5')).toEqual({ code: 0, out: '5', err: '' })
  expect(await cluster.shoal('services numbers --name api')).toMatchObject({ code: 0 })
  for (const command of ['call numbers.negate 1', 'inspect api', 'drain api', 'doctor'])
    expect(await cluster.shoal(`${command} --name api`), command).toMatchObject({
      code: 1,
      err: expect.stringContaining("this command has the name of the node 'api', so that node refuses its calls"),
    })
  for (const command of ['publish a.b', 'listen a.b'])
    expect(await cluster.shoal(`${command} --name api`)).toMatchObject({
      code: 2,
      err: expect.stringContaining("a node named 'api' is already running"),
    })
})
