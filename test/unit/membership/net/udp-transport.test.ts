/** How the UDP transport handles the errors of its socket. */
import { EventEmitter } from 'node:events'
import { expect, it, vi } from 'vitest'
import { UdpTransport } from '../../../../src/membership/net/udp-transport.ts'

it('an error event of the socket is counted and reported, and later packets still arrive', () => {
  const socket = new EventEmitter()
  const transport = new UdpTransport(socket as never)
  const [onPacket, onError] = [vi.fn(), vi.fn()]
  transport.listen(onPacket, onError)
  const error = Object.assign(new Error('recvmsg ECONNRESET'), { code: 'ECONNRESET' })
  socket.emit('error', error)
  socket.emit('message', Uint8Array.of(1), { address: '10.0.0.2', port: 7_946 })
  expect(onError.mock.calls).toEqual([[error]])
  expect(onPacket.mock.calls).toEqual([[Uint8Array.of(1), { host: '10.0.0.2', port: 7_946 }]])
  expect(transport.stats()).toMatchObject({ packetsReceived: 1, sendErrors: 1, sendErrorsByCode: { ECONNRESET: 1 } })
})
