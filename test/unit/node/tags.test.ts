/** `node.setTags`, as other nodes observe it. Virtual time. */
import { afterEach, expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'

const net = createTestNetwork()
afterEach(() => net.close())

it('setTags replaces the tags of a running node, keeps the reserved tags, and changes nothing if the new tags are invalid', async () => {
  const watcher = await net.node({ name: 'watcher' })
  const db = await net.node({ name: 'db', tags: { role: 'replica', zone: 'a' } })
  await db.provide('db', { who: () => 'db' })
  await net.settled()
  const seen = (): Record<string, string> => ({ ...watcher.members().find(({ name }) => name === 'db')?.tags })
  const { role, zone, ...ofShoal } = seen()
  expect([role, zone]).toEqual(['replica', 'a'])

  db.setTags({ role: 'primary' })
  for (const [tags, code] of [
    [{ _role: 'primary' }, 'INVALID_ARGUMENT'],
    [{ role: 1 }, 'INVALID_ARGUMENT'],
    [null, 'INVALID_ARGUMENT'],
    [{ role: 'x'.repeat(600) }, 'TOO_LARGE'],
  ] as const) {
    expect(() => db.setTags(tags as never)).toThrow(expect.objectContaining({ code }))
  }
  await net.advance(1_000)
  expect(seen()).toEqual({ ...ofShoal, role: 'primary' })
  expect(await net.run(watcher.callCb('db', 'who', []))).toBe('db')
  await net.run(db.leave())
  await net.run(db.join([watcher.address]))
  await net.settled()
  expect(seen()).toEqual({ ...ofShoal, role: 'primary' })
})

it("setTags accepts the tags of a member, and ignores shoal's own tags among them", async () => {
  await using net = createTestNetwork()
  const node = await net.node({ tags: { role: 'api' } })
  const tags = (): Record<string, string> => ({ ...node.members()[0]?.tags })
  const before = tags()
  node.setTags({ ...before, state: 'warm', _rpc: '10.0.0.1:1', _z: 'elsewhere' })
  expect(tags()).toEqual({ ...before, state: 'warm' })
})
