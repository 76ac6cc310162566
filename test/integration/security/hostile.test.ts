/**
 * Sends more than a thousand malformed inputs to the three ports of a node in its own process, while another node calls
 * it continuously. No call may fail, the process must stay up with bounded memory, and `inspect` must count the drops.
 */

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type HostPort, tryParseHostPort } from '../../../src/base/address.ts'
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import { Peers } from '../../../src/rpc/channel/caller/peers.ts'
import { HostileInputs, type RpcSamples } from '../../support/network/hostile-inputs.ts'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import { serialize } from '../../support/rpc/sent-arguments.ts'
import { transportOf } from '../../support/rpc/transport.ts'
import { TEST_SEED } from '../../support/suite-size.ts'
import { until } from '../../support/until.ts'

const SEED = TEST_SEED
const MIB = 1024 * 1024
/**
 * The allowed memory growth covers the node's buffer limits and uncollected garbage. Without limits it would be
 * gigabytes.
 */
const GROWTH_MAX = 160 * MIB
const COUNTS = { packets: 600, gossipStreams: 350, rpcStreams: 480 } as const
const LOOP = { service: 'jobs', lanes: 4, workMs: 1, timeoutMs: 30_000 } as const
/** The node's timeouts do not count time in which it was stalled, so on a busy machine they take much longer. */
const HANG_GUARD = { within: 120_000 }

let processes: NodeProcesses
let target: NodeProcess
let caller: NodeProcess
let gossip: HostPort
let rpc: HostPort
const held: Socket[] = []

beforeAll(async () => {
  processes = await NodeProcesses.prepare()
  // With the short stream timeout of the profile, idle streams on a busy machine expire before they reach the limit.
  const started = await processes.start('target', { profile: 'local', tuning: { streamTimeoutMs: 20_000 } })
  target = started.process
  gossip = tryParseHostPort(started.address)!
  rpc = tryParseHostPort(started.rpcAddress)!
  ;({ process: caller } = await processes.start('caller', { profile: 'local', seeds: [started.address] }))
  await target.request('provide', LOOP.service)
  await processes.untilAll('the service is known', [caller], ({ services }) => services[LOOP.service] !== undefined)
  await caller.request('startLoop', LOOP)
  await answers(500)
})

afterAll(async () => {
  for (const socket of held) socket.destroy()
  await processes?.stop()
})

it(`keeps serving calls while its ports receive malformed input (SEED=${SEED})`, async () => {
  const before = await target.request('memory')
  const random = seededRandom(SEED)
  const samples = await recordRpc()
  const inputs = new HostileInputs({ cluster: processes.cluster, service: LOOP.service, random })
  // All inputs are generated before any is sent, so that they depend only on the seed.
  const packets = inputs.packets(COUNTS.packets)
  const gossipInputs = inputs.gossipStreams(COUNTS.gossipStreams).map((bytes) => streamInput(bytes, random))
  const rpcInputs = inputs.rpcStreams(COUNTS.rpcStreams, samples).map((bytes) => streamInput(bytes, random))
  await Promise.all([attackUdp(packets), attackStreams(gossip, gossipInputs), attackStreams(rpc, rpcInputs)])
  await answers(200)
  await holdConnections(inputs, samples)
  await answers(200)
  const grownBy = (await target.request('memory')) - before
  for (const socket of held.splice(0)) socket.destroy()

  const { membership, rpc: calls } = await target.request('inspect')
  const details = `SEED=${SEED}: ${JSON.stringify({ membership: membership.drops, server: calls.server.drops })}`
  process.stdout.write(`hostile: grew by ${Math.round(grownBy / MIB)} MiB; ${details}\n`)
  expect(grownBy, details).toBeLessThan(GROWTH_MAX)
  for (const reason of ['unknown-type', 'malformed', 'truncated', 'too-deep', 'too-large', 'wrong-label'] as const) {
    expect(membership.drops[reason], `${reason} of ${details}`).toBeGreaterThan(0)
  }
  const reasons = ['no-hello', 'bad-hello', 'wrong-cluster', 'hello-timeout', 'bad-method-id', 'frame-too-large']
  for (const reason of [...reasons, 'refused-invalid-argument']) {
    expect(calls.server.drops[reason], `${reason} of ${details}`).toBeGreaterThan(0)
  }
})

it('closes all hostile connections afterwards, and has answered every call of its peer', async () => {
  await until(
    'hostile connections are gone',
    async () => {
      const { rpc: calls } = await target.request('inspect')
      return calls.server.connections.every(({ caller: by }) => by.node === 'caller')
    },
    HANG_GUARD,
  )
  const { failures, answered } = await caller.request('stopLoop')
  expect(failures, `SEED=${SEED}`).toEqual([])
  expect(answered['target']).toBeGreaterThan(1_000)
  await processes.untilAll('both see each other alive', [target, caller], ({ members }) => {
    return members['target'] === 'alive' && members['caller'] === 'alive'
  })
  expect(await caller.request('call', LOOP.service, 'who', [])).toEqual({ node: 'target', pid: target.pid })
  expect([target.stderr, caller.stderr]).toEqual(['', ''])
})

/** Waits for this many further answers, which shows that the node is still serving. */
async function answers(count: number): Promise<void> {
  const answered = async (): Promise<number> => (await caller.request('tally')).answered['target'] ?? 0
  const before = await answered()
  await until(`${count} more answers`, async () => (await answered()) - before >= count, HANG_GUARD)
}

async function attackUdp(packets: readonly Uint8Array[]): Promise<void> {
  const socket = createSocket('udp4')
  const received = async (): Promise<number> => (await target.request('inspect')).membership.packetsReceived
  const before = await received()
  for (const [index, bytes] of packets.entries()) {
    await new Promise<void>((resolve) => socket.send(bytes, gossip.port, gossip.host, () => resolve()))
    if (index % 25 === 0) await target.request('view') // Lets the node read, because packets that the kernel drops test nothing.
  }
  socket.close()
  expect((await received()) - before).toBeGreaterThan(packets.length / 2)
}

/** Records the frames that a real client writes: its hello, followed by requests. */
async function recordRpc(): Promise<RpcSamples> {
  const written: Buffer[] = []
  const proxy = createServer((inner) => {
    const outer = connect(rpc)
    inner.on('data', (chunk: Buffer) => written.push(chunk))
    inner.pipe(outer).pipe(inner)
    for (const socket of [inner, outer]) socket.on('error', () => {})
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  const { port } = proxy.address() as { port: number }
  const { bootId } = await target.request('inspect')
  const transport = transportOf({ cluster: processes.cluster, node: 'ghost', bootId: '' })
  const peers = new Peers({ ...transport, random: Math.random })
  const candidate = { node: 'target', bootId, address: `127.0.0.1:${port}`, local: false }
  const base = { service: LOOP.service, method: 'who', headers: { a: 'b' }, signal: undefined, cast: false }
  for (const args of [[1], [{ text: 'x'.repeat(300), list: [1, { deep: [new Date(), 12n ** 30n] }] }]]) {
    await peers.attempt(candidate, { ...base, args, sent: serialize(args), deadlineAt: performance.now() + 30_000 })
  }
  await peers.close()
  proxy.close()
  const [hello, ...requests] = splitFrames(Buffer.concat(written))
  expect(requests.length).toBeGreaterThanOrEqual(2)
  return [hello!, ...requests]
}

function splitFrames(bytes: Buffer): Uint8Array[] {
  const frames: Uint8Array[] = []
  for (let at = 0; at < bytes.length;) {
    const end = at + 4 + bytes.readUInt32LE(at)
    frames.push(Uint8Array.from(bytes.subarray(at, end)))
    at = end
  }
  return frames
}

interface StreamInput {
  readonly bytes: Uint8Array
  /** The offset at which the bytes are split into two writes. */
  readonly cutAt: number
  /** Whether the connection is destroyed instead of closed gracefully. */
  readonly abrupt: boolean
}

function streamInput(bytes: Uint8Array, random: Random): StreamInput {
  return { bytes, cutAt: randomInt(random, bytes.length + 1), abrupt: random() < 0.5 }
}

/** Sends each input on its own connection, a few at a time. */
async function attackStreams(to: HostPort, inputs: readonly StreamInput[]): Promise<void> {
  const left = inputs.values()
  const lane = async (): Promise<void> => {
    for (const next of left) await sendStream(to, next)
  }
  await Promise.all(Array.from({ length: 8 }, lane))
}

/** Sends one input. Resolves when the node closes the connection, or when we close it shortly after writing. */
async function sendStream(to: HostPort, { bytes, cutAt, abrupt }: StreamInput): Promise<void> {
  const socket = connect(to)
  socket.on('error', () => {}) // The node is expected to reset the connection.
  socket.resume()
  const closed = new Promise<void>((resolve) => socket.once('close', () => resolve()))
  socket.write(bytes.subarray(0, cutAt))
  setImmediate(() => socket.write(bytes.subarray(cutAt)))
  const leave = setTimeout(() => (abrupt ? socket.destroy() : socket.end()), 30)
  const giveUp = setTimeout(() => socket.destroy(), 500)
  await closed
  clearTimeout(leave)
  clearTimeout(giveUp)
}

/**
 * Opens hundreds of connections that never complete a message. Some stay idle, and others announce the maximum size.
 */
async function holdConnections(inputs: HostileInputs, samples: RpcSamples): Promise<void> {
  const request = inputs.promisedRequest(samples)
  const state = inputs.promisedState({ nodes: 0, userStateBytes: 19 * MIB })
  for (let i = 0; i < 150; i++) {
    hold(rpc, request)
    hold(rpc, samples[0].subarray(0, i % 9))
    hold(gossip, i % 2 === 0 ? state : inputs.labelled(Uint8Array.of(6)))
  }
  await until(
    'idle connections time out, and excess connections are refused',
    async () => {
      const { rpc: calls, membership } = await target.request('inspect')
      return (calls.server.drops['hello-timeout'] ?? 0) >= 100 && membership.streamsRefused > 0
    },
    HANG_GUARD,
  )
}

function hold(to: HostPort, bytes: Uint8Array): void {
  const socket = connect(to)
  socket.on('error', () => {})
  socket.write(bytes)
  held.push(socket)
}
