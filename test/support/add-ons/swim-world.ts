/**
 * Runs swim-js (the npm package `swim`) or `shoal/swim` on the in-memory network, in virtual time. The source of swim-js
 * is unchanged: each simulated process evaluates it with its own timers, random numbers and `dgram`.
 */
import { EventEmitter } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { compileFunction } from 'node:vm'
import { onTestFinished } from 'vitest'
import { type Random, seededRandom } from '../../../src/base/random.ts'
import type { DatagramSocket } from '../../../src/base/runtime.ts'
import Swim from '../../../src/swim/index.ts'
import type { SwimMember } from '../../../src/swim/member-data.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

export type Library = 'swim-js' | 'shoal'
/** `ok`, or the name and the `meta` of an error. */
export type Outcome = 'ok' | { readonly name: string; readonly meta: unknown }

export interface SwimProcess {
  readonly swim: Swim
  readonly Class: typeof Swim
  readonly host: MemoryHost
  readonly events: (SwimMember & { readonly event: 'change' | 'update' })[]
  /** The exceptions of swim-js that would have exited a real process. */
  readonly uncaught: unknown[]
}

/** The options from the README of swim-js, apart from those that `shoal/swim` also supports. */
const SWIM_JS_OPTIONS = { codec: 'json', pingTimeout: 20, pingReqTimeout: 60, suspectTimeout: 60 }
const SWIM_JS_ENTRY = createRequire(import.meta.url).resolve('swim')

/** Each node has a port of its own, because the checksum of swim-js sorts members by port alone. */
export function hostOf(number: number): string {
  return `127.7.0.${number}:${11_000 + number}`
}

export class SwimWorld {
  readonly time: VirtualTime = new VirtualTime()
  readonly links: SimulatedLinks
  readonly #library: Library
  readonly #random: Random
  readonly #network: MemoryNetwork
  readonly #hosts = new Map<string, MemoryHost>()

  /** The world closes when the current test finishes. */
  constructor(library: Library, seed: number = 1) {
    this.#library = library
    this.#random = seededRandom(seed)
    this.links = new SimulatedLinks({ latencyMs: 0.5, jitterMs: 1, loss: 0 }, this.#random)
    this.#network = new MemoryNetwork(this.time.clock, this.links)
    onTestFinished(() => this.time.close())
  }

  /** Creates a stopped node in a new process, or in the process of the node that still runs at its IP address. */
  create(number: number, { local, ...rest }: { local?: object; [option: string]: unknown } = {}): SwimProcess {
    const address = `127.7.0.${number}`
    const previous = this.#hosts.get(address)
    const host = previous?.isUp ? previous : new MemoryHost(this.#network, this.#hosts, address)
    const options = { interval: 100, ...rest, local: { host: hostOf(number), meta: { number }, ...local } }
    const uncaught: unknown[] = []
    const Class = this.#library === 'shoal' ? Swim : loadSwimJs(host, this.#random, uncaught)
    const runtime = { clock: host.loop.clock, random: this.#random, sockets: host }
    const swim = new Class(this.#library === 'shoal' ? { ...options, runtime } : { ...SWIM_JS_OPTIONS, ...options })
    const events: SwimProcess['events'] = []
    for (const event of ['change', 'update'] as const) swim.on(event, (member) => events.push({ event, ...member }))
    return { swim, Class, host, events, uncaught }
  }

  /** Starts the nodes 1 to `count` as one cluster, and forgets the events of the start. */
  async cluster(count: number): Promise<[SwimProcess, SwimProcess, ...SwimProcess[]]> {
    const nodes = Array.from({ length: count }, (_, index) => this.create(index + 1))
    for (const [index, { swim }] of nodes.entries()) {
      await this.outcomes((callback) => swim.bootstrap(index === 0 ? [] : [hostOf(1)], callback), 100)
    }
    await this.time.advance(2_000)
    for (const { swim, events } of nodes) {
      if (swim.members(true).length !== count) throw new Error(`${swim.whoami()} has not found all ${count} members`)
      events.length = 0
    }
    return nodes as [SwimProcess, SwimProcess]
  }

  /** Advances time by `ms`, and returns one outcome for each call of the callback. */
  async outcomes(begin: (callback: (error?: Error) => void) => void, ms: number = 1_000): Promise<Outcome[]> {
    const outcomes: Outcome[] = []
    begin((error) => outcomes.push(error ? { name: error.name, meta: Reflect.get(error, 'meta') } : 'ok'))
    await this.time.advance(ms)
    return outcomes
  }

  crash({ host }: SwimProcess): void {
    host.crash()
    host.loop.freeze()
  }
}

function loadSwimJs(host: MemoryHost, random: Random, uncaught: unknown[]): typeof Swim {
  const { setTimeout, setInterval, setImmediate, clearTimer } = host.loop.clock
  const timers = { setTimeout, setInterval, setImmediate, clearTimeout: clearTimer, clearInterval: clearTimer }
  const globals = { ...timers, Math: Object.create(Math, { random: { value: random } }) }
  const dgram = { createSocket: () => new UdpSocket(host, uncaught) }
  const modules = new Map<string, { exports: unknown }>()
  const load = (filename: string): unknown => {
    const loaded = modules.get(filename)
    if (loaded !== undefined) return loaded.exports
    const module = { exports: {} }
    modules.set(filename, module)
    const realRequire = createRequire(filename)
    const require = (name: string): unknown => {
      if (name === 'dgram') return dgram
      return name.startsWith('.') ? load(realRequire.resolve(name)) : realRequire(name)
    }
    const scope = { module, require, ...globals }
    compileFunction(readFileSync(filename, 'utf8'), Object.keys(scope), { filename })(...Object.values(scope))
    return module.exports
  }
  return load(SWIM_JS_ENTRY) as typeof Swim
}

/** The part of `dgram.Socket` that swim-js uses. Unlike a real socket, it sends nothing until it is bound. */
class UdpSocket extends EventEmitter {
  readonly #host: MemoryHost
  readonly #uncaught: unknown[]
  #bound: DatagramSocket | undefined

  constructor(host: MemoryHost, uncaught: unknown[]) {
    super()
    this.#host = host
    this.#uncaught = uncaught
  }

  /** As in Node.js, the callback is called only on success, and a failure is an `error` event. */
  bind(port: number, callback: () => void): void {
    this.once('listening', callback)
    this.#host.loop.clock.setImmediate(() => {
      try {
        this.#bound = this.#host.bindDatagrams({ host: this.#host.address, port })
      } catch (error) {
        return this.#dispatch('error', error)
      }
      this.#bound.on('message', (bytes, from) => this.#dispatch('message', bytes, from))
      this.#dispatch('listening')
    })
  }

  send(...[bytes, offset, length, port, address]: [Buffer, number, number, string, string]): void {
    this.#bound?.send(bytes.subarray(offset, offset + length), Number(port), address)
  }

  close(): void {
    this.#bound?.close()
  }

  #dispatch(event: string, ...args: unknown[]): void {
    try {
      this.emit(event, ...args)
    } catch (error) {
      this.#uncaught.push(error)
    }
  }
}
