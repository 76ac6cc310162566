/** Both sides of a gossip stream when the peer is slow, closes early or exits. Runs in virtual time. */
import { type Server, Socket } from 'node:net'
import { afterEach, expect, it } from 'vitest'
import type { Clock } from '../../../../src/base/clock.ts'
import { PAYLOAD_MAGIC } from '../../../../src/base/gossip-payload.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { ExchangeResult } from '../../../../src/membership/core/swim-contract.ts'
import { Envelope } from '../../../../src/membership/net/envelope.ts'
import { exchangeOver, joinOver } from '../../../../src/membership/net/stream-exchange.ts'
import { StreamTransport } from '../../../../src/membership/net/stream-transport.ts'
import { absentSeeds } from '../../../../src/membership/seeds/seed.ts'
import { encodeMessage, encodePushPull } from '../../../../src/membership/wire/encode.ts'
import { WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

const PING = encodeMessage({ type: 'ping', seqNo: 1, node: 'a', source: undefined })
const ACK = encodeMessage({ type: 'ack', seqNo: 1, payload: new Uint8Array(0) })
const TIMEOUT_MS = 10_000
const LONG_MS = 60_000

const paces: VirtualTime[] = []
afterEach(() => {
  for (const pace of paces.splice(0)) pace.close()
})

function newHosts(): { readonly pace: VirtualTime; readonly a: MemoryHost; readonly b: MemoryHost } {
  const pace = new VirtualTime()
  paces.push(pace)
  const network = new MemoryNetwork(
    pace.clock,
    new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1)),
  )
  const hosts = new Map<string, MemoryHost>()
  return { pace, a: new MemoryHost(network, hosts, '10.0.0.1'), b: new MemoryHost(network, hosts, '10.0.0.2') }
}

async function transportOn(
  host: MemoryHost,
  pace: VirtualTime,
  lost: (name: string) => void = () => {},
): Promise<StreamTransport> {
  const parts = { envelope: new Envelope(''), timeoutMs: LONG_MS, clock: pace.clock, sockets: host }
  const bound = StreamTransport.bind({ host: host.address, port: 7_946 }, parts)
  await pace.advance(1)
  const transport = await bound
  const message = (id: number): void => transport.reply(id, ACK, 'watcher')
  transport.listen({ message, drop: () => {}, isAllowed: () => true, connectionLost: lost })
  return transport
}

type Failure = Extract<ExchangeResult, { ok: false }>

/** Runs an exchange with a peer that handles the connection with `serve`, and returns the failure. */
async function failureOf(serve: (socket: Socket, pace: VirtualTime) => void): Promise<Failure | undefined> {
  const { pace, a, b } = newHosts()
  const server: Server = a.createServer((socket) =>
    serve(
      socket.on('error', () => {}),
      pace,
    ),
  )
  server.listen({ host: a.address, port: 7_946 })
  const transport = await transportOn(b, pace)
  const to = { host: a.address, port: 7_946 }
  const ended = transport.exchange({ to, bytes: PING, expectReply: true, timeoutMs: TIMEOUT_MS })
  await pace.advance(TIMEOUT_MS + 100)
  const result = await ended
  return result.ok ? undefined : result
}

async function errorOf(serve: (socket: Socket, pace: VirtualTime) => void): Promise<string | undefined> {
  return (await failureOf(serve))?.error
}

it.each([0, 3_500, 7_500])('a request whose bytes arrive after %i ms is answered', async (delayMs) => {
  const { pace, a, b } = newHosts()
  await transportOn(a, pace)
  const answers: Buffer[] = []
  const socket = b.connect({ host: a.address, port: 7_946 }).on('data', (chunk: Buffer) => answers.push(chunk))
  await pace.advance(delayMs)
  socket.write(PING)
  await pace.advance(100)
  expect(Buffer.concat(answers)).toEqual(Buffer.from(ACK))
})

it('a hundred clients on one host are all answered although they are slow to read their replies', async () => {
  const { pace, a, b } = newHosts()
  const transport = await transportOn(a, pace)
  const message = (id: number): void => transport.reply(id, ACK)
  transport.listen({ message, drop: () => {}, isAllowed: () => true, connectionLost: () => {} })
  const sockets: Socket[] = []
  while (sockets.length < 100) {
    const socket = b.connect({ host: a.address, port: 7_946 }).on('error', () => {})
    socket.write(PING)
    sockets.push(socket)
    await pace.advance(10)
  }
  let answered = 0
  for (const socket of sockets) socket.on('data', () => answered++)
  await pace.advance(100)
  expect([answered, transport.refused]).toEqual([100, 0])
})

it('an idle stream is closed long before the total stream timeout', async () => {
  const { pace, a, b } = newHosts()
  await transportOn(a, pace)
  const socket = b.connect({ host: a.address, port: 7_946 }).resume()
  expect(await pace.until(() => socket.destroyed, LONG_MS / 4)).toBe(true)
})

it('the error for a peer that closes at once suggests a different cluster', async () => {
  expect(await errorOf((socket) => socket.on('data', () => socket.destroy()))).toContain("another 'cluster'")
})

it.each([
  ['closes after 3 s', 'closed after 3000 ms', 3_000],
  ['never closes', 'no reply within 10000 ms', LONG_MS],
])('the error for a peer that %s suggests a hang or an MTU problem', async (_what, words, ms) => {
  const error = await errorOf((socket, pace) => void pace.clock.setTimeout(() => socket.destroy(), ms))
  expect(error).toContain(words)
  expect(error).toContain('MTU')
  expect(error).not.toContain('cluster')
})

it('a join that is aborted by close opens no further connection that would keep the process alive', async () => {
  const { pace, a, b } = newHosts()
  let connections = 0
  const server: Server = a.createServer((socket) => {
    connections++
    socket.on('error', () => {})
  })
  server.listen({ host: a.address, port: 7_946 })
  const transport = await transportOn(b, pace)
  const to = { host: a.address, port: 7_946 }
  const joined = transport.exchange({ to, bytes: PING, expectReply: true, timeoutMs: TIMEOUT_MS, isJoin: true })
  await pace.advance(500)
  const closed = transport.close()
  await pace.advance(TIMEOUT_MS)
  await closed
  expect(await joined).toMatchObject({ ok: false })
  expect(connections).toBe(1)
})

it('a join recognizes another cluster although this process stalls while it opens the test connection', async () => {
  const { pace, a, b } = newHosts()
  await transportOn(a, pace)
  let connections = 0
  let stalledMs = 0
  const clock: Clock = {
    ...pace.clock,
    monotonicMs: () => pace.now() + stalledMs,
    setTimeout(callback, ms) {
      if (connections !== 2 || stalledMs > 0) return pace.clock.setTimeout(callback, ms)
      // After a stall, an expired timer runs before the events of the sockets.
      return pace.clock.setTimeout(() => {
        stalledMs = ms + 1_000
        callback()
      }, 0)
    },
  }
  const connect: MemoryHost['connect'] = (options) => {
    connections++
    return b.connect(options)
  }
  const joined = joinOver(
    connect,
    { to: { host: a.address, port: 7_946 }, bytes: PING, expectReply: true, timeoutMs: TIMEOUT_MS },
    { envelope: new Envelope('typo'), clock, onDrop: () => {}, open: new Set(), isClosed: () => false },
  )
  await pace.advance(TIMEOUT_MS)
  expect(stalledMs).toBeGreaterThan(0)
  expect(await joined).toMatchObject({ refused: true, error: expect.stringContaining("another 'cluster'") })
})

it('an exchange distinguishes a busy process, a proxy without a backend and a closed port', async () => {
  const closing = await failureOf((socket) => void socket.on('data', () => socket.destroy()))
  const silent = await failureOf(() => {})
  expect([closing?.door, silent?.door]).toEqual(['closed', 'accepted'])
  const { pace, b } = newHosts()
  const transport = await transportOn(b, pace)
  const to = { host: '10.0.0.1', port: 7_946 }
  const refused = transport.exchange({ to, bytes: PING, expectReply: true, timeoutMs: TIMEOUT_MS })
  await pace.advance(100)
  expect(await refused).toMatchObject({ ok: false, door: 'refused' })
  const failures = [closing, silent, (await refused) as Failure]
  expect(failures.map((failure) => failure?.reason)).toEqual(['closed-early', 'no-reply', 'ECONNREFUSED'])
  const seeds = failures.map((failure, i) => ({
    seed: 's',
    address: `10.0.0.${i}:1`,
    error: 'any text',
    ...(failure?.reason === 'no-reply' ? { reason: 'no-reply' as const } : {}),
  }))
  expect(absentSeeds(seeds).map(({ host }) => host)).toEqual(['10.0.0.0', '10.0.0.2']) // A slow seed is not pinged as well.
})

it.each(['EMFILE', 'EADDRNOTAVAIL'])('a connection that fails locally with %s is reported as untried', async (code) => {
  const { pace } = newHosts()
  const connect = (): Socket => {
    const socket = new Socket()
    queueMicrotask(() => socket.destroy(Object.assign(new Error(`connect ${code}`), { code })))
    return socket
  }
  const parts = { envelope: new Envelope(''), clock: pace.clock, onDrop: () => {}, open: new Set<Socket>() }
  const to = { host: '10.0.0.1', port: 7_946 }
  const result = await exchangeOver(connect, { to, bytes: PING, expectReply: true, timeoutMs: TIMEOUT_MS }, parts)
  expect(result).toMatchObject({ ok: false, door: 'untried' })
})

it.each([
  ['exits', ['b']],
  ['closes the connection on purpose', []],
  ['only sent a ping', []],
])('a monitor connection is reported as lost only if its process exits (the process %s)', async (how, expected) => {
  const { pace, a, b } = newHosts()
  const lost: string[] = []
  await transportOn(a, pace, (name) => lost.push(name))
  const transport = await transportOn(b, pace)
  const source = { addr: Uint8Array.of(10, 0, 0, 2), port: 7_946, node: 'b' }
  const isAsked = how === 'only sent a ping'
  const ping = { type: 'ping', seqNo: 1, node: 'a', source } as const
  const bytes = encodeMessage(isAsked ? ping : { ...ping, stays: true })
  const to = { host: a.address, port: 7_946 }
  const events: string[] = []
  if (isAsked) void transport.exchange({ to, bytes, expectReply: true, timeoutMs: TIMEOUT_MS })
  else transport.watch({ id: 1, to, bytes, timeoutMs: TIMEOUT_MS }, (each) => events.push(each))
  await pace.advance(LONG_MS)
  expect(lost).toEqual([])
  if (how === 'closes the connection on purpose') transport.unwatch(1)
  await pace.advance(100)
  if (how === 'exits') void transport.close()
  await pace.advance(100)
  expect(lost).toEqual(expected)
})

it.each([
  ['exits', ['b']],
  ['leaves', []],
  ['has run for some seconds', []],
  ['runs an older version', []],
])(
  'a seed reports the connection of a join as lost only if the new node exits soon (the node %s)',
  async (how, expected) => {
    const { pace, a, b } = newHosts()
    const lost: string[] = []
    const seed = await transportOn(a, pace)
    const state = { type: 'pushPull', join: false, nodes: [], userState: Uint8Array.from(PAYLOAD_MAGIC) } as const
    const message = (id: number): void => seed.reply(id, encodePushPull(state), 'joiner')
    seed.listen({ message, drop: () => {}, isAllowed: () => true, connectionLost: (name) => lost.push(name) })
    const transport = await transportOn(b, pace)
    const self = { name: 'b', addr: Uint8Array.of(10, 0, 0, 2), port: 7_946, meta: new Uint8Array(0) }
    const nodes = [{ ...self, incarnation: 1, state: WIRE_STATE.alive, vsn: Uint8Array.of(1, 5, 2, 2, 5, 4) }]
    const bytes = encodePushPull({ type: 'pushPull', join: true, nodes, userState: new Uint8Array(0) })
    const exchange = { id: 1, to: { host: a.address, port: 7_946 }, bytes, expectReply: true, timeoutMs: TIMEOUT_MS }
    const joined = transport.exchange({ ...exchange, isJoin: how !== 'runs an older version' })
    await pace.advance(100)
    expect(await joined).toMatchObject({ ok: true })
    if (how === 'leaves') transport.unwatch()
    await pace.advance(how === 'has run for some seconds' ? TIMEOUT_MS : 100)
    expect(lost).toEqual([])
    void transport.close()
    await pace.advance(100)
    expect(lost).toEqual(expected)
  },
)
