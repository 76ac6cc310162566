/** A caller that closes its socket before the callee has read everything resets the connection, and loses one-way calls. */
import { afterEach, expect, it, vi } from 'vitest'
import { FRAGMENT_BYTES } from '../../../src/rpc/channel/fragment-queue.ts'
import { FrameKind, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeWelcome } from '../../../src/rpc/wire/hello.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { bodyOf } from '../../support/rpc/scripted-callee.ts'
import { rawFrame } from '../../support/rpc/session-pair.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

it.each(['answers the ping behind it', 'closes the connection'])(
  'a caller waits after a large one-way call has resolved, until the callee %s',
  async (action) => {
    const welcome = { protocol: 1, features: OWN_FEATURES, frameBytesMax: 1 << 24, node: 'raw', bootId: 'x' }
    const body = bodyOf((writer) => encodeWelcome(writer, welcome))
    const { candidate, sockets } = await testbed.rawServer((socket) => {
      socket.resume().write(rawFrame(FrameKind.welcome, 0, body))
    })
    const { peers } = testbed.caller()
    await peers.attempt(candidate, request('take', [new Uint8Array(2.5 * FRAGMENT_BYTES)], { cast: true }))
    peers.confirmOneWayCalls()
    expect(peers.isCalling()).toBe(true)
    if (action === 'closes the connection') sockets[0]?.destroy()
    else sockets[0]?.write(rawFrame(FrameKind.pong, 1, new Uint8Array()))
    await vi.waitFor(() => expect(peers.isCalling()).toBe(false), { timeout: 4_000 })
  },
)
