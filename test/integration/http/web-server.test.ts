/** The graceful shutdown of a web server by `closeOnSignal(node, { server })`, as its clients see it. */
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import { connect as connectHttp2, createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, type Server as NetServer, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { afterEach, expect, it, vi } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { closeOnSignal, type ShoalNode } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
const opened: Socket[] = []

afterEach(async () => {
  vi.useRealTimers()
  for (const socket of opened.splice(0)) socket.destroy()
  await nodes.close()
})

const GET = 'GET / HTTP/1.1\r\nhost: gateway\r\n\r\n'

async function listen(server: NetServer): Promise<number> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

/** A raw client that records what it receives, and whether the server has closed the connection. */
class Client {
  readonly #socket: Socket
  text = ''
  isEnded = false

  constructor(socket: Socket) {
    this.#socket = socket
    opened.push(socket)
    socket.on('data', (chunk: Buffer) => {
      this.text += String(chunk)
    })
    socket.on('end', () => {
      this.isEnded = true
    })
    socket.on('error', () => {})
  }

  send(text: string): this {
    this.#socket.write(text)
    return this
  }

  received(text: string): Promise<unknown> {
    return until(`the client hears ${JSON.stringify(text)}`, () => this.text.includes(text), { show: () => this.text })
  }
}

/** Emits the signal, and resolves when the node has closed. */
async function signalled(node: ShoalNode): Promise<unknown> {
  process.emit('SIGUSR2', 'SIGUSR2')
  await until('the node is closed', () => !node.health().live)
  return undefined
}

const authority = new CertificateAuthority()
const identity = authority.issue({ names: ['localhost'] })

it.each<[string, (answer: RequestListener) => Server, (port: number) => Socket]>([
  ['http', (answer) => createServer(answer), (port) => connect(port, '127.0.0.1')],
  [
    'https',
    (answer) => createHttpsServer(identity, answer),
    (port) => connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false }),
  ],
])(
  'an %s server finishes running and partly received requests, and waits for no other connection',
  async (_name, create, dial) => {
    const node = await nodes.start('gateway')
    let finish: (() => void) | undefined
    const server = create(({ url }, response) => {
      if (url === '/slow') finish = () => response.end('slow answer')
      else if (url === '/events') response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
      else response.end('answer')
    })
    server.on('upgrade', (_request, socket) => socket.write('HTTP/1.1 101 Switching Protocols\r\n\r\n'))
    const port = await listen(server)
    closeOnSignal(node, ['SIGUSR2'], { server, exit: false, drain: 60_000 })
    const client = (): Client => new Client(dial(port))
    const [idle, silent, reused, slow, events, upgraded, arriving] = Array.from({ length: 7 }, client) as Client[]
    await Promise.all([idle?.send(GET).received('answer'), reused?.send(GET).received('answer')])
    await events?.send(GET.replace('/', '/events')).received('data: 1')
    await upgraded?.send(GET.replace('host', 'connection: upgrade\r\nupgrade: websocket\r\nhost')).received('101')
    arriving?.send(GET.slice(0, 20))
    slow?.send(GET.replace('/', '/slow'))
    const finishSlow = await until('the slow request has arrived', () => finish)

    const left = signalled(node)
    expect(node.health()).toMatchObject({ live: true, ready: false })
    arriving?.send(GET.slice(20))
    reused?.send(GET)
    await Promise.all([arriving?.received('connection: close'), reused?.received('connection: close')])
    await until('the idle connection is closed', () => idle?.isEnded === true)
    expect(node.health().live).toBe(true) // The node waits for the slow response.
    finishSlow()
    await slow?.received('slow answer')
    await left
    expect(slow?.text).toContain('connection: close')
    expect(events?.text.endsWith('0\r\n\r\n')).toBe(true)
    await until('all connections are closed', () => [silent, events, upgraded].every((each) => each?.isEnded))
  },
)

it('new connections are accepted until `delay` has passed, which gives load balancers time to react', async () => {
  const node = await nodes.start('gateway')
  const server = createServer((_request, response) => response.end('answer'))
  const port = await listen(server)
  // The fake timers also advance with real time, so that polling works.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldAdvanceTime: true })
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false, delay: 600_000 })
  process.emit('SIGUSR2', 'SIGUSR2')
  await vi.advanceTimersByTimeAsync(400_000)
  await new Client(connect(port, '127.0.0.1')).send(GET).received('answer')
  expect([server.listening, node.health().ready]).toEqual([true, false])
  await vi.advanceTimersByTimeAsync(200_000)
  await until('the node is closed', () => !node.health().live)
  expect(server.listening).toBe(false)
})

it('the shutdown event comes after `delay`, and a long poll that it answers does not hold up the shutdown', async () => {
  const node = await nodes.start('gateway')
  const server = createServer()
  const client = new Client(connect(await listen(server), '127.0.0.1'))
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false, delay: 600_000, drain: 600_000 })
  client.send(GET)
  const [, poll] = await once(server, 'request')
  const listener = vi.fn(() => poll.end('poll again'))
  node.on('shutdown', listener)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldAdvanceTime: true })
  process.emit('SIGUSR2', 'SIGUSR2')
  await vi.advanceTimersByTimeAsync(400_000)
  expect(listener).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(200_000)
  await client.received('poll again')
  await until('the node is closed', () => !node.health().live)
  expect(listener).toHaveBeenCalledOnce()
})

it('connections in the accept backlog are served too', async () => {
  const node = await nodes.start('gateway')
  const server = createServer((_request, response) => response.end('answer'))
  const port = await listen(server)
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false, drain: 60_000 })
  const clients = Array.from({ length: 20 }, () => new Client(connect(port, '127.0.0.1')).send(GET))
  await signalled(node)
  for (const client of clients) await client.received('answer')
})

it('a response that never ends is aborted after `drain`', async () => {
  const node = await nodes.start('gateway')
  const server = createServer((_request, response) => response.write('begun'))
  const client = new Client(connect(await listen(server), '127.0.0.1')).send(GET)
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false, drain: 50 })
  await client.received('begun')
  await signalled(node)
  await until('the connection is closed', () => client.isEnded)
  expect(client.text).not.toContain('\r\n0\r\n\r\n') // A final chunk would make the response look complete.
})

it('an HTTP/2 server finishes running streams and closes its sessions', async () => {
  const node = await nodes.start('gateway')
  let finish = (): void => {}
  const server = createHttp2Server()
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.respond()
    finish = () => stream.end('answer')
  })
  const port = await listen(server)
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false, drain: 60_000 })
  const session = connectHttp2(`http://127.0.0.1:${port}`)
  const closed = once(session, 'close')
  const request = session.request({ ':path': '/' })
  await once(request, 'response')
  const left = signalled(node)
  await once(session, 'goaway')
  finish()
  expect(String(await once(request, 'data'))).toBe('answer')
  await Promise.all([closed, left])
})

it('closeOnSignal rejects a value that is not a Node.js server, and a negative delay', async () => {
  const node = await nodes.start('gateway')
  const before = process.listenerCount('SIGTERM')
  for (const server of [{}, () => {}, 3000, null]) {
    expect(() => closeOnSignal(node, { server: server as never })).toThrow(/must be a server of node:http/)
  }
  expect(() => closeOnSignal(node, { delay: -1 })).toThrow(/delay must be 0 or more ms/)
  expect(process.listenerCount('SIGTERM')).toBe(before)
})
