/**
 * Plays many members at one loopback address, so that the cost of one real node can be measured at any cluster size.
 * The members have realistic services. They answer pings and push/pulls, and together ping the real node once a second,
 * as a real cluster does. They never change, and they start no push/pull of their own.
 */
import { createHash } from 'node:crypto'
import { createSocket, type RemoteInfo } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { realisticServices } from '../../harness/realistic-services.ts'
import { EMPTY_BYTES } from '../../src/base/bytes.ts'
import { type Random, seededRandom } from '../../src/base/random.ts'
import { Envelope } from '../../src/membership/net/envelope.ts'
import { decodePacket } from '../../src/membership/wire/decode.ts'
import { encodeMessage, encodePushPull } from '../../src/membership/wire/encode.ts'
import { type PushNodeState, type StreamMessage, WIRE_STATE } from '../../src/membership/wire/messages.ts'
import { encodeTags, TAG_BOOT_ID, TAG_RPC_ADDRESS } from '../../src/membership/wire/tags.ts'
import { makeBootId, Registry } from '../../src/registry/index.ts'
import { decodeMessage, encodeMessage as encodeRegistryMessage } from '../../src/registry/records/codec.ts'
import type { RecordSet } from '../../src/registry/records/messages.ts'

export const FAKE_CLUSTER_NAME = 'sizing'
const HOST = '127.0.0.1'
const PING_INTERVAL_MS = 1_000
/** The members started this long ago, so that the real node does not see a mass start. */
const UPTIME_MS = 3_600_000
/** The members share this many mixes of services, so that the average member is the same at every cluster size. */
const SERVICE_MIXES = 100

type Records = Pick<RecordSet, 'rev' | 'records'>

export class FakeCluster {
  /** The number of service instances of all members. */
  instances = 0
  /** The TCP payload in both directions so far. */
  streamBytes = 0
  readonly #envelope = new Envelope(FAKE_CLUSTER_NAME)
  readonly #server = createServer((socket) => this.#serve(socket))
  readonly #udp = createSocket('udp4')
  readonly #sockets = new Set<Socket>()
  readonly #members: PushNodeState[] = []
  /** Holds the records of all members. */
  readonly #registry = newRegistry()
  #realPort: number | undefined
  #pingTimer: NodeJS.Timeout | undefined

  /** Returns the seed address. */
  async start(members: number, seed: number): Promise<string> {
    await once(this.#server.listen(0, HOST), 'listening')
    const { port } = this.#server.address() as AddressInfo
    await once(this.#udp.bind(port, HOST), 'listening')
    const random = seededRandom(seed)
    const mixes = Array.from({ length: SERVICE_MIXES }, () => realisticRecords(random))
    for (let i = 0; i < members; i++)
      this.#addMember(`checkout-7d9f8b6c5d-${10_000 + i}`, port, mixes[i % SERVICE_MIXES] as Records, random)
    this.#udp.on('message', (bytes, from) => this.#handlePacket(bytes, from))
    const ping = encodeMessage({ type: 'ping', seqNo: 1, node: '', source: undefined })
    this.#pingTimer = setInterval(() => this.#send(ping), PING_INTERVAL_MS)
    return `${HOST}:${port}`
  }

  close(): void {
    clearInterval(this.#pingTimer)
    for (const socket of this.#sockets) socket.destroy()
    this.#server.close()
    this.#udp.close()
  }

  #addMember(name: string, port: number, records: Records, random: Random): void {
    const bootAt = Date.now() - UPTIME_MS
    const bootId = makeBootId(bootAt, random)
    const rpcAddress = `${HOST}:${port}`
    this.#registry.handleMember({ name, bootId, state: 'alive', rpcAddress })
    this.#registry.handleMessage(encodeRegistryMessage({ kind: 'records', sets: [{ ...records, node: name, bootId }] }))
    this.#registry.drain()
    this.instances += records.records.length
    this.#members.push({
      name,
      addr: Uint8Array.of(127, 0, 0, 1),
      port,
      state: WIRE_STATE.alive,
      meta: encodeTags({ [TAG_BOOT_ID]: bootId, [TAG_RPC_ADDRESS]: rpcAddress }),
      incarnation: Math.floor(bootAt / 1_000),
      vsn: Uint8Array.of(1, 5, 2, 0, 0, 0),
    })
  }

  #handlePacket(bytes: Uint8Array, from: RemoteInfo): void {
    this.#realPort = from.port
    const opened = this.#envelope.unwrapPacket(bytes)
    for (const message of opened.ok ? decodePacket(opened.rest).messages : []) {
      if (message.type === 'ping') this.#send(ackOf(message.seqNo))
      else if (message.type === 'suspect') this.#refute(message.node, message.incarnation)
    }
  }

  /** This process answers pings late while it encodes a large reply, so the real node may suspect a member. */
  #refute(node: string, incarnation: number): void {
    const member = this.#members.find(({ name }) => name === node)
    if (member !== undefined)
      this.#send(encodeMessage({ ...member, type: 'alive', node, incarnation: incarnation + 1 }))
  }

  #send(message: Uint8Array): void {
    if (this.#realPort !== undefined) this.#udp.send(this.#envelope.wrapPacket(message), this.#realPort, HOST)
  }

  #serve(socket: Socket): void {
    const decoder = this.#envelope.streamDecoder('accepted')
    this.#sockets.add(socket)
    socket.on('close', () => this.#sockets.delete(socket))
    socket.on('error', () => socket.destroy())
    socket.on('data', (chunk: Buffer) => {
      this.streamBytes += chunk.length
      const result = decoder.push(chunk)
      const reply = 'message' in result ? this.#replyTo(result.message) : undefined
      if (reply === undefined) return
      socket.removeAllListeners('data').resume() // A stream has one request, but the node may keep the stream open.
      this.streamBytes += reply.length
      socket.write(this.#envelope.wrapReply(reply))
    })
  }

  #replyTo(message: StreamMessage): Uint8Array | undefined {
    if (message.type === 'ping') return ackOf(message.seqNo)
    if (message.type !== 'pushPull') return undefined
    const userState = this.#registry.localState(message.userState)
    return encodePushPull({ type: 'pushPull', join: false, nodes: this.#members, userState })
  }
}

function ackOf(seqNo: number): Uint8Array {
  return encodeMessage({ type: 'ack', seqNo, payload: EMPTY_BYTES })
}

function newRegistry(): Registry {
  const random = seededRandom(0)
  const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
  return new Registry({ node: 'fake', bootId: makeBootId(0, random), rpcAddress: `${HOST}:1`, random, sha256 })
}

/** Returns the records that a process with a random mix of services announces. */
function realisticRecords(random: Random): Records {
  const registry = newRegistry()
  for (const { timeoutMs, ...service } of realisticServices(random)) {
    const options = { idempotent: false, timeout: timeoutMs, itemTimeout: undefined, window: undefined }
    const announced = new Map(service.methods.map((method) => [method, options]))
    registry.provide({ ...service, announced, status: 'running' }, Date.now() - UPTIME_MS)
  }
  const state = decodeMessage(registry.localState(EMPTY_BYTES))
  if (state?.kind !== 'state' || state.sets[0] === undefined) throw new Error('the registry returned no records')
  return state.sets[0]
}
