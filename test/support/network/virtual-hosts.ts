/**
 * Runs whole nodes in virtual time on hosts that have two networks. The main network 198.51.100.0/24 has the default
 * route, and the private network is 10.0.0.0/24. Unlike the nodes of a test network, these nodes bind to a wildcard and
 * choose their own addresses, from the interfaces and routes of their simulated host.
 */
import dgram from 'node:dgram'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { onTestFinished, vi } from 'vitest'
import type { HostPort } from '../../../src/base/address.ts'
import type { Clock } from '../../../src/base/clock.ts'
import { type Random, seededRandom } from '../../../src/base/random.ts'
import type { Runtime, Sockets } from '../../../src/base/runtime.ts'
import type { NodeOptions, ShoalNode } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import type { EventLoop } from '../../../src/testing/event-loop.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

export const mainAddress = (host: number): string => `198.51.100.${host}`
export const privateAddress = (host: number): string => `10.0.0.${host}`

/** Without a logger, a fault would use up a process warning that appears only once an hour. */
const NODE_OPTIONS: NodeOptions = {
  cluster: 'shop',
  insecure: true,
  logger: { debug() {}, info() {}, warn() {}, error() {} },
}

export class VirtualHosts {
  readonly time: VirtualTime = new VirtualTime()
  readonly random: Random
  readonly #network: MemoryNetwork
  readonly #interfaces = new Map<string, MemoryHost>()
  readonly #processes: VirtualProcess[] = []
  /** The host whose code is running. Virtual time runs one event per turn, so this also holds for its promises. */
  #current = 0

  /** Replaces the interfaces and routes of the OS until the test has finished, and then closes all nodes. */
  constructor(seed: number) {
    this.random = seededRandom(seed)
    const links = new SimulatedLinks({ latencyMs: 1, jitterMs: 1, loss: 0 }, this.random)
    this.#network = new MemoryNetwork(this.time.clock, links)
    const spies = [
      vi.spyOn(os, 'networkInterfaces').mockImplementation(() => interfacesOf(this.#current)),
      vi.spyOn(dgram, 'createSocket').mockImplementation(() => routeLookupOn(this.#current)),
    ]
    syncBuiltinESMExports()
    onTestFinished(async () => {
      try {
        await this.run(Promise.all(this.#processes.map((each) => each.crash())))
      } finally {
        this.time.close()
        for (const spy of spies) spy.mockRestore()
        syncBuiltinESMExports()
      }
    })
  }

  /** Starts a process on a host, which runs only one process at a time. Hosts are numbered from 1. */
  spawn(host: number): VirtualProcess {
    const create = (address: string): MemoryHost => new MemoryHost(this.#network, this.#interfaces, address)
    const enter = (): void => {
      this.#current = host
    }
    const spawned = new VirtualProcess(create(mainAddress(host)), create(privateAddress(host)), this.random, enter)
    this.#processes.push(spawned)
    return spawned
  }

  /** Disconnects the interfaces with these addresses from other hosts, and connects all other interfaces. */
  disconnectOnly(addresses: readonly string[]): void {
    this.#network.links.heal()
    this.#network.links.partition(addresses.map((address) => new Set([address])))
  }

  /** Advances time until the promise settles, and returns its outcome. */
  async run<T>(work: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    if (await this.time.until(() => isSettled, 60_000)) return work
    throw new Error('the promise did not settle within a minute of virtual time')
  }
}

/** A process with any number of nodes. A `MemoryHost` has one address, so it stands for one interface here. */
export class VirtualProcess {
  /** Freeze and thaw this loop to pause the process. */
  readonly loop: EventLoop
  readonly #interfaces: readonly [MemoryHost, MemoryHost]
  readonly #clock: Clock
  readonly #random: Random
  readonly #enter: () => void
  readonly #nodes: ShoalNode[] = []

  /** `enter` is called before each event of this process. */
  constructor(main: MemoryHost, other: MemoryHost, random: Random, enter: () => void) {
    const { loop } = main
    const entering = (callback: () => void) => (): void => {
      enter()
      callback()
    }
    const clock: Clock = {
      ...loop.clock,
      setTimeout: (callback, ms) => loop.clock.setTimeout(entering(callback), ms),
      setInterval: (callback, ms) => loop.clock.setInterval(entering(callback), ms),
      setImmediate: (callback) => loop.clock.setImmediate(entering(callback)),
    }
    const handleSocketEvent = (callback: () => void): void => loop.handleSocketEvent(entering(callback))
    this.#interfaces = [main, other]
    for (const each of this.#interfaces) Object.assign(each, { loop: { clock, handleSocketEvent } })
    this.loop = loop
    this.#clock = clock
    this.#random = random
    this.#enter = enter
  }

  /** Starts a node whose gossip listens on this port of both interfaces. The caller must advance time meanwhile. */
  async start(port: number, options: NodeOptions): Promise<ShoalNode> {
    let isBound = false
    const sockets = wildcardSockets(...this.#interfaces, () => {
      isBound = true
    })
    const runtime: Runtime = {
      clock: this.#clock,
      random: seededRandom(Math.floor(this.#random() * 2 ** 32)),
      // Membership checks its address only on a runtime without simulated sockets. It asks just after it has bound its
      // UDP socket, when all transports have already taken the sockets.
      get sockets() {
        return isBound ? undefined : sockets
      },
    }
    const binds = { bind: `0.0.0.0:${port}`, rpc: { bind: `0.0.0.0:${port + 1_000}` } }
    this.#enter()
    const node = await startNode({ ...NODE_OPTIONS, ...binds, ...options }, runtime, {})
    this.#nodes.push(node)
    return node
  }

  /** Resets the connections of the process. Its host then refuses new connections. */
  async crash(): Promise<void> {
    for (const each of this.#interfaces) each.crash()
    this.loop.thaw()
    await Promise.all(this.#nodes.splice(0).map((node) => node.close()))
  }
}

/** Returns sockets that listen on both interfaces, and send through the interface that leads to the destination. */
function wildcardSockets(main: MemoryHost, other: MemoryHost, onUdpBound: () => void): Sockets {
  return {
    connect: (options) => (isPrivate(options.host ?? '') ? other : main).connect(options),
    createServer: (onConnection) => {
      const first = main.createServer(onConnection)
      const second = other.createServer((socket) => first.emit('connection', socket))
      const [listen, close] = [first.listen.bind(first), first.close.bind(first)]
      return Object.assign(first, {
        listen: ({ port }: HostPort, callback?: () => void) => {
          second.listen({ host: other.address, port })
          return listen({ host: main.address, port }, callback)
        },
        close: (callback?: () => void) => {
          second.close()
          return close(callback)
        },
      })
    },
    bindDatagrams: ({ port }) => {
      const first = main.bindDatagrams({ host: main.address, port }) as dgram.Socket
      const second = other.bindDatagrams({ host: other.address, port })
      second.on('message', (bytes, from) => first.emit('message', bytes, from))
      const [send, close] = [first.send.bind(first), first.close.bind(first)]
      onUdpBound()
      return Object.assign(first, {
        send: (bytes: Uint8Array, toPort: number, to: string, callback?: () => void) =>
          isPrivate(to) ? second.send(bytes, toPort, to, callback) : send(bytes, toPort, to, callback),
        close: (callback?: () => void) => {
          second.close()
          return close(callback)
        },
      })
    },
  }
}

function isPrivate(address: string): boolean {
  return address.startsWith('10.')
}

function interfacesOf(host: number): ReturnType<typeof os.networkInterfaces> {
  const on = (address: string): os.NetworkInterfaceInfo[] => [
    { address, family: 'IPv4', internal: false, mac: '02:00:00:00:00:01', netmask: '255.255.255.0', cidr: null },
  ]
  return { eth0: on(mainAddress(host)), eth1: on(privateAddress(host)) }
}

/** A node looks up a route by connecting a UDP socket and reading its address. This socket can do nothing else. */
function routeLookupOn(host: number): dgram.Socket {
  let address = ''
  const connect = (_port: number, to: string, callback: () => void): void => {
    address = isPrivate(to) ? privateAddress(host) : mainAddress(host)
    process.nextTick(callback)
  }
  return { connect, address: () => ({ address }), once: () => {}, close: () => {} } as unknown as dgram.Socket
}
