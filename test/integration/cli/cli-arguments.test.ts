/** Tests how the options and scripts of a command become calls. */
import { writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const cluster = new CliCluster()
let received: unknown[] = []

beforeAll(async () => {
  for (const name of ['a', 'b', 'c']) {
    const node = await cluster.start(name)
    await node.provide('rooms', {
      host: () => name,
      echo: (...args: unknown[]) => (received = args),
      async *watch() {
        yield name
      },
    })
  }
  await until('all instances are known', () => cluster.nodes[0]?.getNodes('rooms').length === 3)
})
afterAll(() => cluster.close())

it.each(['lobby', '007', '1e3', 'true', ' '])(
  '--routing-key %j reaches the node that serves that text',
  async (key) => {
    const out = JSON.stringify(await cluster.nodes[0]?.callCb('rooms', 'host', [], { key }))
    for (const target of ['rooms.host', 'rooms.watch'])
      expect(await cluster.shoal(['call', target, '--routing-key', key])).toMatchObject({ code: 0, out })
  },
)

it('--node and --via override --routing-key', async () => {
  for (const { name, rpcAddress } of cluster.nodes)
    for (const option of [`--node ${name}`, `--via ${rpcAddress}`])
      expect((await cluster.shoal(`call rooms.host --routing-key x ${option}`)).out).toBe(`"${name}"`)
})

it('an empty --node is a usage error, and calls no node', async () => {
  received = []
  const outcome = await cluster.shoal(['call', 'rooms.echo', '1', '--node', ''])
  expect(outcome).toEqual({ code: 2, out: '', err: expect.stringContaining('--node is empty: name a node') })
  expect(received).toEqual([])
})

it.each([
  ['true --json', '[true]'],
  ['--json 1', '[1]'],
  ['--json -- true', '[true]'],
  ['--json=true', '[]'],
  ['--json=false', '[]'],
])('a call with %s passes %s', async (words, out) => {
  expect(await cluster.shoal(`call rooms.echo ${words}`)).toEqual({ code: 0, out, err: '' })
})

it.each([
  ['call', '--json', 'true'],
  ['call', '--json', 'false'],
  ['bench', '--force', 'false'],
])('%s with %s %s is a usage error, and calls no node', async (command, flag, word) => {
  received = []
  const outcome = await cluster.shoal([command, 'rooms.echo', '1', flag, word])
  const err = expect.stringContaining(`${flag} ${word} is ambiguous: write ${flag}=${word}`)
  expect(outcome).toEqual({ code: 2, out: '', err })
  expect(received).toEqual([])
})

it('wait accepts a fractional timeout', async () => {
  expect(await cluster.shoal('wait rooms --timeout 16.1')).toMatchObject({ code: 0 })
})

it('a load test accepts a compiled CommonJS script that returns a Decimal', async () => {
  const folder = temporaryFolder()
  const script = join(folder, 'prices.cjs')
  const decimal = JSON.stringify(createRequire(import.meta.url).resolve('decimal.js'))
  await writeFile(script, `const Decimal = require(${decimal}); exports.default = () => [new Decimal(1.5)]`)
  await cluster.shoal(['bench', 'rooms.echo', '--force', '--duration', '0.2', '--script', script])
  expect(received).toEqual(['1.5'])
})

it('a capacity search warns if its steps have too few calls', async () => {
  const { err } = await cluster.shoal('bench rooms.host --force --rate 1..10 --duration 1')
  expect(err).toMatch(/capacity may be lower.*raise --duration/)
})
