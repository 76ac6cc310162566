/** Tests uploads of the entries that `tar` lists. It resumes each entry as soon as `onReadEntry` has returned. */
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { create, list } from 'tar'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { CALL_WAYS, TestNodes } from '../../support/nodes/test-nodes.ts'

/** The large file has more bytes than shoal buffers. */
const FILES = {
  small: randomBytes(10),
  large: randomBytes(3_000_000),
  empty: randomBytes(0),
  last: randomBytes(70_000),
}
type Save = (name: keyof typeof FILES, chunks: AsyncIterable<Uint8Array>) => Promise<unknown>

const nodes = new TestNodes()
let cwd: string

beforeAll(async () => {
  cwd = await mkdtemp(join(tmpdir(), 'shoal-archive-'))
  for (const [name, bytes] of Object.entries(FILES)) await writeFile(join(cwd, name), bytes)
  await create({ cwd, file: join(cwd, 'files.tar') }, Object.keys(FILES))
})
afterEach(() => nodes.close())
afterAll(() => rm(cwd, { recursive: true, force: true }))

const compare: Save = async (name, chunks) => ((await buffer(chunks)).equals(FILES[name]) ? 'whole' : 'damaged')

describe.each(CALL_WAYS)('the entries of a tar archive (%s)', (_way, nodeOptions, callOptions) => {
  async function unpack(save: Save, maxReadSize = 65_536): Promise<unknown[]> {
    const node = await nodes.start('a', { loadShedding: false, ...nodeOptions })
    node.on('fault', () => {})
    await node.provide('files', { save })
    const calls: Promise<unknown>[] = []
    const options = { ...callOptions, timeout: 60_000 }
    await list({
      file: join(cwd, 'files.tar'),
      maxReadSize,
      onReadEntry: (entry) =>
        calls.push(node.callCb('files', 'save', [entry.path, entry], options).catch(() => 'rejected')),
    })
    return Promise.all(calls)
  }

  it.each([65_536, 2 ** 24])('arrive whole if tar reads %i bytes at a time', async (maxReadSize) => {
    expect(await unpack(compare, maxReadSize)).toEqual(['whole', 'whole', 'whole', 'whole'])
  })

  it.each([
    ['skipped', async () => 'skipped'],
    ['rejected', () => Promise.reject(new Error('the file is too large'))],
  ])('arrive whole after the handler has %s an entry without reading it', async (outcome, refuse) => {
    const outcomes = await unpack((name, chunks) => (name === 'large' ? refuse() : compare(name, chunks)))
    expect(outcomes).toEqual(['whole', outcome, 'whole', 'whole'])
  })
})
