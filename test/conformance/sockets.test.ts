/**
 * The TCP socket behaviour that the transports rely on. The same suite runs on real sockets and on those of a test
 * network.
 */
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { seededRandom } from '../../src/base/random.ts'
import { MemoryHost } from '../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../src/testing/simulated-links.ts'
import { RealTime } from '../../src/testing/time-source.ts'
import { until } from '../support/until.ts'

interface SocketApi {
  readonly host: string
  readonly connect: (options: { host: string; port: number; onread?: never }) => Socket
  readonly createServer: (onConnection: (socket: Socket) => void) => Server
}

function inMemory(): SocketApi {
  const links = new SimulatedLinks({ latencyMs: 1, jitterMs: 2, loss: 0.02 }, seededRandom(1))
  const host = new MemoryHost(new MemoryNetwork(new RealTime().clock, links), new Map(), '127.7.0.1')
  return { host: host.address, connect: host.connect, createServer: host.createServer }
}

const IMPLEMENTATIONS: Readonly<Record<string, () => SocketApi>> = {
  'of the OS': () => ({
    host: '127.0.0.1',
    connect,
    createServer: (onConnection) => createServer({ noDelay: true }, onConnection),
  }),
  'of a test network': inMemory,
}

describe.each(Object.entries(IMPLEMENTATIONS))('sockets %s', (_name, make) => {
  let api: SocketApi
  let server: Server
  let port: number
  let accepted: Socket[]
  let clients: Socket[]

  beforeEach(async () => {
    api = make()
    accepted = []
    clients = []
    server = api.createServer((socket) => {
      socket.on('error', () => {})
      accepted.push(socket)
    })
    server.listen({ host: api.host, port: 0, exclusive: true })
    await once(server, 'listening')
    port = (server.address() as { port: number }).port
  })

  afterEach(async () => {
    for (const socket of [...accepted, ...clients]) socket.destroy()
    if (server.address() !== null) await new Promise((resolve) => server.close(resolve))
  })

  const dial = (): Socket => {
    const socket = api.connect({ host: api.host, port })
    socket.on('error', () => {})
    clients.push(socket)
    return socket
  }
  const pair = async (): Promise<readonly [Socket, Socket]> => {
    const socket = dial()
    await until('the connection is accepted', () => accepted.length > 0)
    return [socket, accepted[0] as Socket]
  }

  it('deliver data in order, whether it was written before or after connecting', async () => {
    const socket = dial()
    socket.write('one ')
    await once(socket, 'connect')
    socket.write('two ')
    socket.end('three')
    let text = ''
    await until('the connection is accepted', () => accepted.length > 0)
    const [other] = accepted as [Socket]
    other.on('data', (chunk) => {
      text += String(chunk)
    })
    await once(other, 'end')
    expect(text).toBe('one two three')
    expect(other.bytesRead).toBe(13)
    expect(socket.bytesWritten).toBe(13)
  })

  it('apply backpressure to a fast writer, and emit drain when the reader catches up', async () => {
    const [socket, other] = await pair()
    other.pause()
    // Socket buffers differ between operating systems. The first write fits any buffer, and the others go on until it is full.
    socket.write(Buffer.alloc(1 << 12, 1))
    const block = Buffer.alloc(1 << 20, 1)
    await until('the writer is blocked', () => {
      socket.write(block)
      return socket.writableLength > 8 * block.length
    })
    expect(socket.bytesWritten).toBeGreaterThan(socket.writableLength)
    expect(socket.writableNeedDrain).toBe(true)
    const drained = once(socket, 'drain')
    other.resume()
    await drained
    expect(socket.writableLength).toBe(0)
    await until('all data is read', () => other.bytesRead === socket.bytesWritten)
  })

  it('close on both sides when one side ends the connection', async () => {
    const [socket, other] = await pair()
    socket.resume()
    other.resume()
    const closed = Promise.all([once(socket, 'close'), once(other, 'close')])
    socket.end()
    await closed
    expect([socket.destroyed, other.destroyed]).toEqual([true, true])
  })

  it('close the peer when one side is destroyed', async () => {
    const [socket, other] = await pair()
    other.resume()
    // The peer may see a reset, on which `once()` would reject.
    const closed = new Promise((resolve) => other.once('close', resolve))
    socket.destroy()
    await closed
  })

  it('fail with ECONNREFUSED if no server listens on the port', async () => {
    await new Promise((resolve) => server.close(resolve))
    const socket = api.connect({ host: api.host, port })
    const [error] = await once(socket, 'error')
    expect((error as NodeJS.ErrnoException).code).toBe('ECONNREFUSED')
    await until('it is closed', () => socket.closed)
  })

  it('emit timeout when the connection is idle, and stay open', async () => {
    const [socket] = await pair()
    const timedOut = once(socket, 'timeout')
    socket.setTimeout(30)
    await timedOut
    expect(socket.destroyed).toBe(false)
  })

  it('report the address of the peer', async () => {
    const [socket, other] = await pair()
    await until('the client is connected', () => socket.remotePort === port)
    expect(socket.remoteAddress).toBe(api.host)
    expect(other.remoteAddress).toBe(api.host)
  })

  it('fail with EADDRINUSE when a second server binds the same port', async () => {
    const second = api.createServer(() => {})
    second.listen({ host: api.host, port, exclusive: true })
    const [error] = await once(second, 'error')
    expect((error as NodeJS.ErrnoException).code).toBe('EADDRINUSE')
  })

  it('keep their server from closing until the last connection has closed', async () => {
    const [socket, other] = await pair()
    let isClosed = false
    server.close(() => {
      isClosed = true
    })
    await refused()
    expect(isClosed).toBe(false)
    other.resume()
    socket.destroy()
    await until('the listener is closed', () => isClosed)
  })

  /** Resolves when a new connection has been refused, which also lets the event loop run a few turns. */
  function refused(): Promise<unknown> {
    const late = api.connect({ host: api.host, port })
    late.on('error', () => {})
    return new Promise((resolve) => late.on('close', resolve))
  }
})
