/** Tests uploads of the archives that `tar` (Minipass) and `tar-stream` (streamx) create. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { PassThrough, type Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { create, Pack } from 'tar'
import { afterEach, expect, it } from 'vitest'
import { defineService, method, RpcError } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const tarStream = createRequire(import.meta.url)('tar-stream') // Its types need those of streamx.

const nodes = new TestNodes()
afterEach(() => nodes.close())

const Archives = defineService('archives', { version: '1.0.0' }, { put: method<[AsyncIterable<Uint8Array>], number>() })

/** The handler starts to read once `wait` has resolved, and returns the size of the upload. */
async function connect(wait: () => unknown = () => {}) {
  const node = await nodes.start('a')
  await node.provide(Archives, {
    async put(chunks) {
      await wait()
      return (await buffer(chunks)).length
    },
  })
  return node.stub(Archives, { retries: 0 })
}

/** Returns an archive with 2 MB of content, which is more than shoal buffers. */
function largePack(): Readable {
  const pack = tarStream.pack()
  for (let file = 0; file < 20; file++) pack.entry({ name: `${file}` }, Buffer.alloc(102_400))
  pack.finalize()
  return pack
}

const LARGE_PACK_BYTES = 20 * (512 + 102_400) + 1_024

it('delivers an archive of tar that its progress listener has seen before the handler reads', async () => {
  let seen = 0
  const archives = await connect(() => archive.promise())
  const archive = create({}, ['package.json']).on('data', (chunk) => {
    seen += chunk.length
  })
  expect(await archives.put(archive)).toBe(seen)
  expect(seen).toBeGreaterThan(0)
})

it('pauses an archive of tar-stream that has a progress listener until the handler reads', async () => {
  let seen = 0
  const archives = await connect(() => until('the buffer is full', () => seen > 2 ** 20))
  const archive = largePack().on('data', (chunk) => {
    seen += chunk.length
  })
  expect(await archives.put(archive)).toBe(LARGE_PACK_BYTES)
})

it('fails the call if a pipe drains an archive that the handler has not read yet', async () => {
  const copy = new PassThrough().resume()
  const archives = await connect(() => once(copy, 'end'))
  const archive = largePack()
  archive.pipe(copy)
  await expect(archives.put(archive)).rejects.toThrow('convert it with Readable.from() before you pipe it')
})

it('does not resume a paused archive for a call that is refused', async () => {
  const archives = await connect(() => Promise.reject(new RpcError('UNAVAILABLE', 'not ready', { executed: 'no' })))
  const archive = largePack().on('data', () => {})
  await expect(archives.put(archive.pause())).rejects.toMatchObject({ executed: 'no' })
  await new Promise(setImmediate)
  expect((await buffer(archive)).length).toBe(LARGE_PACK_BYTES)
})

it('fails the call if an observed archive is destroyed without an error', async () => {
  const archive = new Pack().on('data', () => {})
  const archives = await connect(() => setImmediate(() => archive.destroy()))
  await expect(archives.put(archive)).rejects.toMatchObject({ code: 'CANCELLED' })
})
