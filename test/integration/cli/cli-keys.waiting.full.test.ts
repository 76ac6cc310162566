/**
 * Tests that `shoal keys rotate` locks out no node, even if the rotation is interrupted or nodes join, stall or crash.
 */
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import type { NodeOptions, ShoalNode } from '../../../src/index.ts'
import { fingerprintOf } from '../../../src/node/diagnostics/key-transfer.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { gate, until } from '../../support/until.ts'

const [OLD, NEW] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')]
const env = { SHOAL_NEW_KEY: NEW }
const cluster = new CliCluster()
const keyrings = (): string[] =>
  cluster.nodes.map(({ keyring }) =>
    keyring
      .list()
      .map((key) => (key === NEW ? 'new' : 'old'))
      .join(),
  )

/** Returns node options that run `work` just before the node first executes this control method. */
function before(method: string, work: () => unknown): NodeOptions {
  let isDue = true
  return {
    authorize: async (call) => {
      if (call.method !== method || !isDue) return true
      isDue = false
      await work()
      return true
    },
  }
}

async function expectFullConnectivity(): Promise<void> {
  for (const from of cluster.nodes) {
    for (const { name } of cluster.nodes) {
      await from.ping(name, { timeout: 20_000 })
      await from.call('shoal.node', 'drainState', [], { nodes: [name] })
    }
  }
}

beforeEach(() => {
  cluster.keys = [OLD]
})
afterEach(() => cluster.close())

it('rotates the key of eight nodes under load, then drains and resumes a node, without a failed call', async () => {
  const served = new Map<string, number>()
  const logged: string[] = []
  const failures: unknown[] = []
  const log: NonNullable<NodeOptions['use']>[number] = async ({ service, args }, next) => {
    const result = await next()
    if (service === 'shoal.node')
      logged.push(
        inspect([args, result], { depth: 9 }),
        ...args.map((arg) => Buffer.from(arg instanceof Uint8Array ? arg : []).toString('hex')),
      )
    return result
  }
  for (let at = 1; at <= 8; at++) {
    const node = await cluster.start(`n${at}`, { use: [log] })
    const pay = async (): Promise<void> => {
      await new Promise((resolve) => setTimeout(resolve, 5))
      served.set(node.name, (served.get(node.name) ?? 0) + 1)
    }
    await node.provide('bank', { pay })
    if (at === 8) await node.provide('single', { pay })
  }
  await Promise.all(
    cluster.nodes.flatMap((node) => [node.waitForServices(['bank'], { min: 8 }), node.waitForServices(['single'])]),
  )
  let isLoaded = true
  const load = async (node: ShoalNode, service: string): Promise<void> => {
    while (isLoaded)
      await node
        .callCb(service, 'pay', [], { forceRemote: service === 'bank' })
        .catch((error: unknown) => failures.push(error))
  }
  const loads = cluster.nodes.flatMap((node) =>
    ['bank', 'bank', 'bank', 'single'].map((service) => load(node, service)),
  )
  for (const node of cluster.nodes) node.on('member', ({ type, member }) => type === 'dead' && failures.push(member))
  const serves = async (name: string, calls: number): Promise<void> => {
    const from = served.get(name) ?? 0
    await until(`${name} serves`, () => (served.get(name) ?? 0) > from + calls)
  }
  try {
    await serves('n3', 20)
    const rotated = await cluster.shoal('keys rotate', env)
    expect(rotated).toMatchObject({ code: 0, err: expect.stringContaining('set SHOAL_KEYS to the new key') })
    expect(keyrings()).toEqual(Array(8).fill('new'))
    cluster.keys = [NEW]
    const listed = await cluster.shoal('keys list --json')
    expect(JSON.parse(listed.out).nodes).toEqual(
      cluster.nodes.map(({ name }) => ({ node: name, keys: [fingerprintOf(NEW)] })),
    )
    expect((await cluster.shoal('drain n3')).code).toBe(0)
    const drainedAt = served.get('n3')
    await serves('n4', 100)
    expect(served.get('n3')).toBe(drainedAt)
    expect((await cluster.shoal('resume n3')).code).toBe(0)
    await serves('n3', 20)
    const shown = JSON.stringify([rotated, listed, await cluster.shoal('inspect n1'), logged])
    for (const key of [OLD, NEW].flatMap((each) => [each, Buffer.from(each, 'base64').toString('hex')]))
      expect(shown).not.toContain(key)
  } finally {
    isLoaded = false
    await Promise.all(loads)
  }
  expect(failures).toEqual([])
})

it.each([
  ['addKey', 'old,new'],
  ['useKey', 'new,old'],
])('keeps all nodes connected after Ctrl-C during %s, and finishes when run again', async (method, ring) => {
  const screen = recordingScreen()
  await cluster.start('a', before(method, screen.interrupt))
  await cluster.start('b')
  expect(await cluster.shoal('keys rotate', env, screen)).toMatchObject({
    code: 1,
    err: expect.stringContaining('again to finish'),
  })
  expect(keyrings()).toEqual([ring, ring])
  await expectFullConnectivity()
  expect([(await cluster.shoal('keys rotate', env)).code, keyrings()]).toEqual([0, ['new', 'new']])
})

it.each([
  ['refuses', 'addKey', ['old,new', 'old']],
  ['hangs in', 'useKey', ['new,old', 'old,new']],
  ['refuses', 'removeKey', ['new', 'new,old']],
])(
  'stops at a node that %s %s, and finishes when run again',
  async (failure, method, expected) => {
    const { opened, open } = gate()
    await cluster.start('a')
    await cluster.start(
      'slow',
      before(method, () => (failure === 'refuses' ? Promise.reject(new Error('not now')) : opened)),
    )
    expect(await cluster.shoal('keys rotate', env)).toMatchObject({
      code: 1,
      err: expect.stringContaining('slow did not apply the change'),
    })
    expect(keyrings()).toEqual(expected)
    await expectFullConnectivity()
    open()
    expect([(await cluster.shoal('keys rotate', env)).code, keyrings()]).toEqual([0, ['new', 'new']])
  },
  90_000,
)

it('also updates a node that joins with the old key during the rotation', async () => {
  await cluster.start(
    'a',
    before('useKey', () => cluster.start('late')),
  )
  await cluster.start('b')
  expect([(await cluster.shoal('keys rotate', env)).code, keyrings()]).toEqual([0, ['new', 'new', 'new']])
  await expectFullConnectivity()
})

it('keeps the old key if a node dies during the rotation, until that node is forgotten', async () => {
  await cluster.start(
    'a',
    before('useKey', () => cluster.crash(doomed)),
  )
  const doomed: ShoalNode = await cluster.start('doomed')
  expect((await cluster.shoal('keys rotate', env)).code).toBe(1)
  expect(await cluster.shoal('keys rotate', env)).toMatchObject({
    code: 1,
    err: expect.stringContaining('locked out: doomed'),
  })
  expect(keyrings()).toEqual(['new,old'])
  expect((await cluster.shoal('forget doomed', env)).code).toBe(0)
  expect([(await cluster.shoal('keys rotate', env)).code, keyrings()]).toEqual([0, ['new']])
})

it('lets processes with the old or the new key join after a rotation with --keep-old', async () => {
  await cluster.start('a')
  await cluster.crash(await cluster.start('dead'))
  expect((await cluster.shoal('keys --keep-old rotate --ignore-dead', env)).code).toBe(0)
  await cluster.start('before', { keys: [OLD, NEW] })
  expect((await cluster.shoal('keys rotate --keep-old --ignore-dead', env)).code).toBe(0)
  await cluster.start('after', { keys: [NEW] })
  await expectFullConnectivity()
  const unnamed = await cluster.shoal('keys rotate --ignore-dead', { ...env, SHOAL_KEYS: NEW })
  expect(unnamed).toMatchObject({ code: 1, err: expect.stringContaining(`still accept ${fingerprintOf(OLD)}`) })
  const { code, out } = await cluster.shoal('keys rotate --ignore-dead --json', env)
  expect([code, keyrings()]).toEqual([0, ['new', 'new', 'new']])
  expect(JSON.parse(out)).toMatchObject({ done: true, rounds: [{ type: 'remove', nodes: ['a', 'before'] }] })
})

it('keeps all nodes connected if a process is replaced after each step of the documented rotation', async () => {
  for (const name of ['a', 'b', 'c']) await cluster.start(name)
  const guide = readFileSync(new URL('../../../docs/guide/security.md', import.meta.url), 'utf8')
  let keys = [OLD]
  for (const [, step, list, command] of guide.matchAll(/^(\d)\. .*?`(?:((?:old|new|,)+)|npx shoal (keys .*?))`/gm)) {
    if (list !== undefined) keys = list.split(',').map((key) => (key === 'new' ? NEW : OLD))
    if (command !== undefined) expect(await cluster.shoal(command, env)).toMatchObject({ code: 0 })
    const oldest = cluster.nodes.shift() as ShoalNode
    await oldest.shutdown()
    await cluster.waitForState(oldest.name, 'left')
    await cluster.start(`after-step-${step}`, { keys })
    const rings = cluster.nodes.map(({ keyring }) => keyring.list())
    for (const [primary] of rings) for (const ring of rings) expect(ring).toContain(primary)
    await expectFullConnectivity()
  }
  expect(keyrings()).toEqual(['new', 'new', 'new'])
})

it('rotates the gossip key of a cluster that uses TLS for calls', async () => {
  const authority = new CertificateAuthority()
  for (const name of ['a', 'b']) {
    const { cert, key } = authority.issue({ names: [name] })
    await cluster.start(name, { rpc: { tls: { cert, key, ca: authority.ca } } })
  }
  const { cert, key } = authority.issue({ names: ['ops'] })
  const tls = { SHOAL_CERT: cert, SHOAL_CERT_KEY: key, SHOAL_CA: authority.ca, SHOAL_CERT_NAME: 'ops' }
  expect([(await cluster.shoal('keys rotate', { ...env, ...tls })).code, keyrings()]).toEqual([0, ['new', 'new']])
})

it('rejects a misplaced, missing or malformed key without printing it', async () => {
  await cluster.start('a')
  const tries = [
    await cluster.shoal(['keys', 'rotate', NEW]),
    await cluster.shoal(['keys', NEW]),
    await cluster.shoal('keys rotate'),
    await cluster.shoal('keys rotate', { SHOAL_NEW_KEY: NEW.slice(0, 40) }),
    await cluster.shoal('keys rotate', { ...env, SHOAL_KEYS: undefined }),
  ]
  expect(tries.map(({ code }) => code)).toEqual([2, 2, 2, 2, 2])
  expect([JSON.stringify(tries).includes(NEW.slice(0, 40)), keyrings()]).toEqual([false, ['old']])
})
