/** `readAccepted` depends on a private field of Node.js. Its fallback is only slower, so other tests pass with it. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { readAccepted } from '../../../src/rpc/channel/socket.ts'

it('readAccepted returns a new socket, which delivers the input and closes the accepted socket', async () => {
  const server = createServer()
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  onTestFinished(() => void client.destroy())
  const [accepted] = await once(server, 'connection')

  const received: number[] = []
  const socket = readAccepted(accepted, {
    handleBytes: (chunk, length) => received.push(...chunk.subarray(0, length)),
    handleOpen() {},
    handleDrain() {},
    handleClose() {},
  })
  expect(socket).not.toBe(accepted)

  client.end(Uint8Array.of(1, 2, 3))
  await once(socket, 'close')
  expect(received).toEqual([1, 2, 3])
  expect(accepted.destroyed).toBe(true)
})
