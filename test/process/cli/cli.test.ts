/** Tests the built `shoal` executable against a running cluster, in which it must cause no membership events. */
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createNode, type MemberEvent, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { refusingAddress } from '../../support/cli/run-cli.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const KEY = Buffer.alloc(32, 7).toString('base64')
const users = {
  get: (id: string) => ({ id }),
  async *count(to: number) {
    for (let n = 1; n <= to; n++) yield n
  },
  fail: () => {
    throw new Error('\u001b[2Jgone')
  },
}

let shoal: BuiltPackage
const nodes: ShoalNode[] = []
const events: MemberEvent[] = []

async function start(count: number, options: NodeOptions): Promise<string> {
  const made: ShoalNode[] = []
  for (let index = 1; index <= count; index++) {
    const seeds = made.slice(0, 1).map(({ address }) => address)
    const node = await createNode({ name: `api-${index}`, bind: '127.0.0.1:0', seeds, ...options })
    made.push(node)
    nodes.push(node)
    await node.provide('users', users, { version: '1.2.0' })
  }
  const agree = (): boolean => made.every((node) => node.getNodes('users').length === count)
  await until('all nodes know each other', agree)
  // On an overloaded machine the nodes may suspect each other, so only events about other members are recorded.
  const isOutsider = ({ member }: MemberEvent): boolean => !made.some(({ name }) => name === member.name)
  for (const node of made) node.on('member', (event) => isOutsider(event) && events.push(event))
  return made[0]?.address ?? ''
}

beforeAll(async () => {
  shoal = await BuiltPackage.make()
})
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  await shoal.remove()
})

describe('the shoal executable', () => {
  it('lists members and services and makes calls without joining the cluster', async () => {
    const seed = await start(5, { cluster: 'shop', tags: { zone: 'a\u001b[31m' } })
    const run = (...args: string[]) => shoal.cli([...args, '--seed', seed, '--cluster', 'shop', '--timeout', '20'])

    const members = await run('members')
    expect({ code: members.code, lines: members.stdout.split('\n').length }).toEqual({ code: 0, lines: 7 })
    expect(members.stdout).toMatch(
      /^api-3 +(alive|suspect) +\d+[sm] +127\.0\.0\.1:\d+ +127\.0\.0\.1:\d+ +zone=a\\u\{1b\}\[31m$/m,
    )
    const listed = JSON.parse((await run('members', '--json')).stdout)
    expect(listed.seenBy).toEqual({ name: 'api-1', address: seed })
    expect(listed.members.map((member: { name: string }) => member.name)).toEqual(nodes.map(({ name }) => name))

    const instances = JSON.parse((await run('services', 'users', '--json')).stdout)
    expect(instances).toHaveLength(5)
    expect(instances[0]).toMatchObject({ service: 'users', version: '1.2.0', status: 'running', node: 'api-1' })
    expect(await run('services', 'carts')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('available services: users'),
    })

    expect(await run('call', 'users.get', '"42"')).toMatchObject({ code: 0, stdout: '{"id":"42"}\n' })
    expect(await run('call', 'users.count', '3')).toMatchObject({ code: 0, stdout: '1\n2\n3\n' })
    const unknown = await run('call', 'users.got')
    expect(unknown).toMatchObject({ code: 1, stderr: expect.stringContaining('available methods: count, fail, get') })
    const failed = await run('call', 'users.fail')
    expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining('\\u{1b}[2Jgone (it ran)') })
    expect(events).toEqual([])
  })

  it('escapes control characters in its notes', async () => {
    const seed = await start(1, { cluster: 'notes', name: 'a\u202eb' })
    const { stderr } = await shoal.cli(['members', '--seed', seed, '--cluster', 'notes', '--timeout', '20'])
    expect(stderr).toContain('as seen by a\\u{202e}b at')
  })

  it('reaches an encrypted cluster only with a matching key', async () => {
    const seed = await start(2, { cluster: 'safe', keys: [KEY] })
    const env = { SHOAL_SEEDS: seed, SHOAL_CLUSTER: 'safe' }
    expect(await shoal.cli(['call', 'users.get', '1', '--timeout', '20'], { ...env, SHOAL_KEYS: KEY })).toMatchObject({
      code: 0,
    })
    expect(await shoal.cli(['members', '--timeout', '20'], env)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('encrypt'),
    })
    expect(events).toEqual([])
  })

  it('exits with 2 for a usage error, 3 for an unreachable seed and 0 for --help', async () => {
    expect(await shoal.cli(['member'])).toMatchObject({
      code: 2,
      stderr: "unknown command 'member'; to list the commands, run: npx shoal --help\n",
    })
    const closed = await refusingAddress()
    expect(await shoal.cli(['members', '--seed', closed, '--timeout', '20'])).toMatchObject({
      code: 3,
      stdout: '',
      stderr: expect.stringContaining(`${closed}: connect ECONNREFUSED`),
    })
    expect(await shoal.cli(['--help'])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('call <service.method>'),
    })
  })

  it('exits after a load test whose script leaves a handle open', async () => {
    const seed = await start(1, { cluster: 'load' })
    const script = join(shoal.folder, 'ids.mjs')
    await writeFile(script, 'setInterval(() => {}, 1000); export default (n) => [n]')
    const words = `bench users.fail --force --duration 0.1 --json --cluster load --timeout 20 --seed ${seed}`.split(' ')
    const { code, stdout } = await shoal.cli([...words, '--script', script])
    expect([code, JSON.parse(stdout).failed]).toEqual([1, 1])
  })

  it('is not imported by the library, and loads less than 250 kB at startup', async () => {
    const textOf = async (file: string, seen: Set<string>): Promise<string> => {
      if (seen.has(file)) return ''
      seen.add(file)
      const text = await readFile(file, 'utf8')
      const imports = [...text.matchAll(/(?:from|import|require\()\s*["'](\.[^"']+)["']/g)]
      const others = await Promise.all(imports.map(([, to = '']) => textOf(join(dirname(file), to), seen)))
      return text + others.join('')
    }
    const loaded = (file: string) => textOf(join(shoal.home, 'dist', file), new Set())
    const has = async (file: string) => (await loaded(file)).includes('no command was given')
    expect([await has('cli.js'), await has('index.js'), await has('index.cjs')]).toEqual([true, false, false])
    // Loading dominates the run time of a command, so the RPC code (over 100 kB) must be imported lazily.
    expect((await loaded('cli.js')).length).toBeLessThan(250_000)
  })
})
