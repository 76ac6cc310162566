/** Tests values of several megabytes on real sockets: memory limits, size limits and slow links. */
import { connect, createServer, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Candidate } from '../../../src/rpc/api/directory.ts'
import { FrameKind, MORE_FLAG } from '../../../src/rpc/wire/frame.ts'
import { failureOf, RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { rawFrame, SessionPair } from '../../support/rpc/session-pair.ts'
import { until } from '../../support/until.ts'

const MIB = 1_048_576

let testbed: RpcTestbed
beforeEach(() => {
  testbed = new RpcTestbed()
})
afterEach(() => testbed.close())

/** A proxy that forwards at most this many bytes every 10 ms to the callee. Replies are not throttled. */
async function throttledProxy(
  to: Candidate,
  bytesPerTick: number,
): Promise<{ candidate: Candidate; close: () => void }> {
  const open: { destroy(): unknown }[] = []
  const server = createServer((from: Socket) => {
    const onward = connect(Number(to.address.split(':')[1]), '127.0.0.1')
    const timer = setInterval(() => {
      const bytes = from.read(Math.min(bytesPerTick, from.readableLength)) as Buffer | null
      if (bytes !== null) onward.write(bytes)
    }, 10)
    open.push(from, onward, { destroy: () => clearInterval(timer) })
    onward.pipe(from)
    for (const socket of [from, onward]) socket.on('error', () => {})
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  const port = typeof address === 'object' && address !== null ? address.port : 0
  const close = (): void => {
    for (const each of open) each.destroy()
    server.close()
  }
  return { candidate: { ...to, address: `127.0.0.1:${port}` }, close }
}

/** Sends this many bytes of a fragmented message and never finishes it. */
function hoard({ node, bootId, address }: Candidate, bytes: number): Socket {
  const identity = { cluster: 'test', node: 'hoarder', bootId: 'h' }
  const pair = new SessionPair({ caller: { identity, target: { node, bootId } } })
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1').on('error', () => {})
  pair.caller.handleOpen()
  socket.write(pair.callerLink.take())
  const piece = rawFrame(FrameKind.request | MORE_FLAG, 1, new Uint8Array(65_536))
  for (let sent = 0; sent < bytes; sent += 65_536) socket.write(piece)
  return socket.resume()
}

describe('a value of several megabytes', () => {
  it('arrives when unfinished messages have filled the memory budget, by evicting the largest holder', async () => {
    const callee = await testbed.callee({ receivedBytesNodeMax: 10 * MIB })
    const hoarders = [1, 5].map((size) => hoard(callee.candidate, size * MIB))
    await until('all of it is there', () => {
      return callee.server.stats().connections.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0) > 6 * MIB
    })
    const { peers } = testbed.caller()
    const text = 'x'.repeat(4 * MIB)
    expect(await peers.attempt(callee.candidate, request('echo', [text]))).toEqual([text])
    await until('it is gone', () => hoarders[1]?.destroyed === true)
    expect([hoarders[0]?.destroyed, callee.server.stats().drops]).toEqual([false, { 'too-many-bytes-held': 1 }])
    for (const socket of hoarders) socket.destroy()
  })

  it('is echoed at 16 MiB, and a larger one is refused before anything is sent', async () => {
    const { candidate, dispatcher } = await testbed.callee()
    const { peers } = testbed.caller()
    const value = new Uint8Array(16 * MIB).fill(7)
    const [echoed] = (await peers.attempt(candidate, request('echo', [value]))) as [Uint8Array]
    expect(Buffer.compare(echoed, value)).toBe(0)
    const larger = await failureOf(peers.attempt(candidate, request('echo', [new Uint8Array(16 * MIB + 70_000)])))
    expect(larger.slice(0, 2)).toEqual(['TOO_LARGE', 'no'])
    expect(dispatcher.arrived.length).toBe(1)
  })

  it('is sent above the limit of its sender if the receiver has a higher limit', async () => {
    const { candidate, dispatcher } = await testbed.callee({ frameBytesMax: 4 * MIB })
    const { peers } = testbed.caller({ frameBytesMax: MIB })
    await failureOf(peers.attempt(candidate, request('echo', [new Uint8Array(2 * MIB)])))
    expect(dispatcher.arrived.length).toBe(1)
  })

  it('is overtaken by a later small call on a slow link', async () => {
    const { candidate, server } = await testbed.callee()
    const { peers } = testbed.caller()
    const slow = await throttledProxy(candidate, 200_000)
    try {
      const order: string[] = []
      const long = peers
        .attempt(slow.candidate, request('echo', [new Uint8Array(16 * MIB)]))
        .then(() => order.push('long'))
      await until('it is on its way', () => server.stats().connections.some((each) => each.receivedBytes > 100_000))
      const short = peers.attempt(slow.candidate, request('echo', [1])).then(() => order.push('short'))
      await Promise.all([long, short])
      expect(order).toEqual(['short', 'long'])
    } finally {
      slow.close()
    }
  })
})
