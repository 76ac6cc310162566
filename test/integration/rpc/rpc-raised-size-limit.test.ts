/** A node calls a server that is assembled from `Membership` and `Rpc`, and has raised its size limit. */
import { expect, it } from 'vitest'
import { createNode } from '../../../src/index.js'
import { Membership, TAG_BOOT_ID, TAG_RPC_ADDRESS } from '../../../src/membership/index.js'
import { makeBootId } from '../../../src/registry/index.js'
import { Rpc } from '../../../src/rpc/index.js'

const MIB = 1_048_576

it('a node sends arguments up to the limit of the server, both on a new and on an open connection', async (context) => {
  const cluster = 'raised-size-limit'
  const bootId = makeBootId(Date.now(), Math.random)
  const rpc = new Rpc({
    cluster,
    node: 'store',
    bootId,
    bind: { host: '127.0.0.1', port: 0 },
    directory: { candidates: () => [] },
    limits: { frameBytesMax: 18 * MIB },
  })
  context.onTestFinished(() => rpc.close())
  rpc.services.expose('files', { put: (bytes: Uint8Array) => [bytes.length, bytes.at(-1)] })
  await rpc.listen()
  const tags = { [TAG_BOOT_ID]: bootId, [TAG_RPC_ADDRESS]: rpc.address }
  const membership = await Membership.start({ cluster, name: 'store', bind: '127.0.0.1:0', tags })
  context.onTestFinished(() => membership.close())
  const node = await createNode({ cluster, bind: '127.0.0.1:0', seeds: [membership.address], requireSeed: true })
  context.onTestFinished(() => node.close())
  /** Reuses the buffer while the call is in flight. */
  const put = (size: number): Promise<unknown> => {
    const bytes = new Uint8Array(size).fill(1)
    const call = node.callCb('files', 'put', [bytes], { nodes: ['store'], timeout: 60_000 })
    bytes.fill(2)
    return call
  }

  expect(await put(17 * MIB)).toEqual([17 * MIB, 1])
  expect(await put(17 * MIB)).toEqual([17 * MIB, 1])
  await expect(put(19 * MIB)).rejects.toMatchObject({ code: 'TOO_LARGE', executed: 'no' })
})
