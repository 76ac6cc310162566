/** `keepUnreadInput` replaces the write methods of a socket, so these tests use the real sockets of Node.js. */
import { once } from 'node:events'
import net, { type AddressInfo, type Socket } from 'node:net'
import tls from 'node:tls'
import { expect, it, onTestFinished } from 'vitest'
import { type LinkError, SocketLink } from '../../../src/rpc/channel/socket.ts'

const psk = Buffer.alloc(32, 1)
const ciphers = 'TLS_AES_128_GCM_SHA256'

/** Returns both ends of a connection, once the caller has received a first message. */
async function connected(isSecure: boolean): Promise<[caller: Socket, callee: Socket]> {
  const server = isSecure ? tls.createServer({ ciphers, pskCallback: () => psk }) : net.createServer()
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  const caller = isSecure
    ? tls.connect({ ...address, ciphers, pskCallback: () => ({ psk, identity: 'a' }), checkServerIdentity() {} })
    : net.connect(address)
  onTestFinished(() => void caller.destroy())
  const [callee] = await once(server, isSecure ? 'secureConnection' : 'connection')
  callee.setNoDelay(true).write('welcome')
  await once(caller.setNoDelay(true), 'data')
  return [caller, callee]
}

// Other systems may discard the unread input of a connection that the peer has reset.
it.runIf(process.platform === 'linux').each([
  ['plaintext', false],
  ['TLS', true],
])('a %s link whose write fails delivers its unread input, and then closes', async (_name, isSecure) => {
  const [caller, callee] = await connected(isSecure)
  const closed = Promise.withResolvers<LinkError | undefined>()
  const link = new SocketLink(caller, {
    handleOpen() {},
    handleBytes() {},
    handleDrain() {},
    handleClose: closed.resolve,
  })
  link.keepUnreadInput()
  let received = ''
  caller.on('data', (chunk) => {
    received += chunk
    link.write(Buffer.from('follows the failure'))
  })

  // The caller's socket is not polled before these writes, because they follow its read in the same turn.
  callee.write('last words')
  callee.destroy()
  link.write(Buffer.from('causes a reset'))
  link.write(Buffer.from('fails'))

  expect(await closed.promise).toMatchObject({ code: 'EPIPE' })
  expect(received).toBe('last words')
})
