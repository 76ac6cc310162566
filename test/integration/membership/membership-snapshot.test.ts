/** The snapshot file with real nodes and a real disk: when it is written, and which paths and contents are rejected. */
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { encodeSnapshot, parseSnapshot } from '../../../src/membership/seeds/snapshot.ts'
import { MembershipCluster, type WatchedMembership } from '../../support/membership/membership-node.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

interface Scene {
  readonly folder: string
  /** The path of the snapshot file. */
  readonly path: string
  readonly cluster: MembershipCluster
}

/** Each test has its own folder and cluster, so that the tests can wait for the disk concurrently. */
const scene = test.extend('scene', async ({ task: _ }, { onCleanup }): Promise<Scene> => {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-snapshot-'))
  const cluster = new MembershipCluster('shop')
  onCleanup(async () => {
    await cluster.closeAll()
    await rm(folder, { recursive: true, force: true })
  })
  return { folder, path: join(folder, 'members.json'), cluster }
})
const it = scene.concurrent

async function read(of: string): Promise<string> {
  return readFile(of, 'utf8').catch(() => '')
}

async function addresses(of: string): Promise<readonly number[] | undefined> {
  const parsed = parseSnapshot(await read(of), 'shop')
  return parsed.ok ? parsed.addresses.map(({ port }) => port).sort() : undefined
}

function portOf({ membership }: WatchedMembership): number {
  return Number(membership.address.split(':').at(-1))
}

async function untilKept(path: string, ...nodes: readonly WatchedMembership[]): Promise<void> {
  const wanted = JSON.stringify(nodes.map(portOf).sort())
  await until('the file names the live members', async () => JSON.stringify(await addresses(path)) === wanted)
}

function notices(node: WatchedMembership): readonly string[] {
  return node.notices.flatMap((notice) => (notice.kind === 'snapshot' ? [notice.reason] : []))
}

it('the snapshot lists the live members, and is not rewritten unless they change', async ({
  scene: { folder, path, cluster },
}) => {
  const a = await cluster.start('a', { snapshot: path })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await untilKept(path, b)
  const before = await stat(path)
  expect(before.mode & 0o777).toBe(0o600)
  b.membership.setTags({ role: 'db' }) // Tags are not stored in the file.
  await a.until((node) => node.membership.member('b')?.tags['role'] === 'db')
  const c = await cluster.start('c', { seeds: [a.membership.address] })
  await c.membership.joinSeeds()
  await untilKept(path, b, c)
  const after = await stat(path)
  expect(after.ino).not.toBe(before.ino)
  await a.membership.close() // Closing writes the file only if something has changed.
  expect((await stat(path)).ino).toBe(after.ino)
  expect(await readdir(folder)).toEqual(['members.json'])
})

it('a restarted node rejoins through its snapshot alone, which satisfies requireSeed', async ({
  scene: { folder, path },
}) => {
  const a = await createNode({ cluster: 'shop', name: 'a', bind: '127.0.0.1:0' })
  const options = { cluster: 'shop', name: 'b', bind: '127.0.0.1:0', snapshot: path, requireSeed: true }
  const b = await createNode({ ...options, seeds: [a.address] })
  await b.close()
  await until('the snapshot is written', async () => (await read(path)).includes(a.address))
  const again = await createNode({ ...options, bind: b.address, seeds: ['127.0.0.1:1'] })
  expect(again.members().map(({ name }) => name)).toContain('a')
  await Promise.all([a.close(), again.close()])
  expect(await rejection(createNode({ ...options, snapshot: join(folder, 'other') }))).toMatchObject({
    code: 'JOIN_FAILED',
  })
})

it('a node finds the one live member among 200 dead ones in its snapshot', async ({ scene: { path, cluster } }) => {
  const a = await cluster.start('a')
  const gone = Array.from({ length: 200 }, (_, i) => ({ name: `${i}`, address: `127.4.0.${i + 1}:9` }))
  await writeFile(path, encodeSnapshot('shop', [...gone, { name: 'a', address: a.membership.address }]))
  const b = await cluster.start('b', { snapshot: path })
  await b.membership.joinSeeds('first')
  await b.untilState('a', 'alive')
  await untilKept(path, a)
})

it('the snapshot is not updated between a leave and a rejoin', async ({ scene: { path, cluster } }) => {
  const a = await cluster.start('a', { snapshot: path })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await a.untilState('b', 'alive')
  await a.membership.leave(20_000)
  await untilKept(path, b)
  const c = await cluster.start('c', { seeds: [b.membership.address] })
  await c.membership.joinSeeds()
  expect(await addresses(path)).toEqual([portOf(b)])
  await a.membership.join([b.membership.address])
  await untilKept(path, b, c)
})

it('a node that loses all other members keeps their addresses in the snapshot', async ({
  scene: { path, cluster },
}) => {
  const a = await cluster.start('a', { snapshot: path })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await untilKept(path, b)
  await b.membership.close()
  await a.untilState('b', 'dead')
  await a.membership.close()
  expect(await addresses(path)).toEqual([portOf(b)])
})

it.for<readonly [string, string]>([
  ['garbage', 'it is not a complete snapshot'],
  ['', 'it is not a complete snapshot'],
  [encodeSnapshot('shop', [{ name: 'x', address: '10.0.0.1:1' }]).slice(0, -9), 'it is not a complete snapshot'],
  [encodeSnapshot('office', []), 'it belongs to cluster "office"'],
  ['x'.repeat(262_145), 'it is larger than 262144 bytes'],
])(
  'an invalid snapshot is ignored, reported and later replaced (case %#)',
  async ([text, reason], { scene: { path, cluster } }) => {
    await writeFile(path, text)
    const a = await cluster.start('a', { snapshot: path })
    expect(await a.membership.joinSeeds()).toEqual([])
    expect(notices(a)).toEqual([expect.stringContaining(`ignored: ${reason}`)])
    const b = await cluster.start('b', { seeds: [a.membership.address] })
    await b.membership.joinSeeds()
    await untilKept(path, b)
  },
)

it('createNode reports an ignored snapshot as a fault after the caller has had time to add a listener', async ({
  scene: { path },
}) => {
  await writeFile(path, 'garbage')
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', snapshot: path })
  const fault = await new Promise<Error>((resolve) => node.on('fault', resolve))
  expect(fault.message).toContain('it is not a complete snapshot')
  await node.close()
})

it('a path that can never be written is rejected at the start, and the error names it', async ({
  scene: { folder, cluster },
}) => {
  await writeFile(join(folder, 'file'), '')
  const bad = [folder, join(folder, 'missing', 'x'), join(folder, 'file', 'x'), '/dev/null', '/proc/x', '']
  for (const snapshot of bad) {
    const failure = await rejection(cluster.start('a', { snapshot }))
    expect(failure, snapshot).toMatchObject({ code: 'INVALID_OPTION', message: expect.stringContaining('snapshot') })
    expect((failure as Error).message).toContain(snapshot)
  }
  const failure = await rejection(createNode({ cluster: 'shop', bind: '127.0.0.1:0', snapshot: folder }))
  expect(failure).toMatchObject({ code: 'INVALID_OPTION', message: expect.stringContaining('it is a directory') })
  const notText = await rejection(createNode({ cluster: 'shop', bind: '127.0.0.1:0', snapshot: 7 as never }))
  expect(notText).toMatchObject({ code: 'INVALID_OPTION', message: expect.stringContaining('snapshot') })
})

it('a failed write is reported once and counted, and the node keeps running', async ({
  scene: { folder, cluster },
}) => {
  const inner = join(folder, 'inner')
  await mkdir(inner)
  const a = await cluster.start('a', { snapshot: join(inner, 'x') })
  await rm(inner, { recursive: true })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await until('the failure was counted', () => a.membership.stats().snapshotErrors === 1)
  expect(notices(a)).toEqual([expect.stringContaining('not written: ENOENT')])
  await a.untilState('b', 'alive')
  expect(await a.membership.leave(20_000)).toBe(true)
  await a.membership.close()
  expect(notices(a)).toHaveLength(1)
})

it('a failed write is retried on close', async ({ scene: { folder, cluster } }) => {
  const inner = join(folder, 'inner')
  await mkdir(inner)
  const a = await cluster.start('a', { snapshot: join(inner, 'x') })
  await rm(inner, { recursive: true })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await until('the failure was counted', () => a.membership.stats().snapshotErrors === 1)
  await mkdir(inner)
  await a.membership.close()
  await untilKept(join(inner, 'x'), b)
})

it('two nodes that share a path leave a valid snapshot and no temporary files', async ({
  scene: { folder, path, cluster },
}) => {
  const a = await cluster.start('a', { snapshot: path })
  const b = await cluster.start('b', { snapshot: path, seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await until('one of them has written', async () => (await addresses(path))?.length === 1)
  await Promise.all([a.membership.close(), b.membership.close()])
  expect([portOf(a), portOf(b)]).toContain((await addresses(path))?.[0])
  await until('no temporary file is left', async () => (await readdir(folder)).join() === 'members.json')
})

it('a temporary file left by a crash is removed at the next start if it is old', async ({
  scene: { folder, path, cluster },
}) => {
  const [old, young] = [`${path}.0123456789ab.tmp`, `${path}.ba9876543210.tmp`]
  for (const each of [old, young, `${path}.mine.tmp`]) await writeFile(each, '')
  await utimes(old, new Date(0), new Date(0))
  await cluster.start('a', { snapshot: path })
  expect((await readdir(folder)).sort()).toEqual(['members.json.ba9876543210.tmp', 'members.json.mine.tmp'])
})

it('a symbolic link is followed, and a read-only file is replaced', async ({ scene: { folder, path, cluster } }) => {
  await writeFile(path, encodeSnapshot('shop', []))
  await chmod(path, 0o400)
  const link = join(folder, 'link')
  await symlink(path, link)
  const a = await cluster.start('a', { snapshot: link })
  const b = await cluster.start('b', { seeds: [a.membership.address] })
  await b.membership.joinSeeds()
  await untilKept(path, b)
  expect(await read(link)).toBe(await read(path))
})
