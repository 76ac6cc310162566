/**
 * The network between simulated nodes. Datagrams can be lost, delayed, duplicated and reordered, streams retransmit as
 * TCP does, and partitions can cut one direction or both. All randomness comes from one seeded generator.
 */
import { formatHostPort, type HostPort } from '../../src/base/address.ts'
import type { Random } from '../../src/base/random.ts'
import type { ExchangeResult } from '../../src/membership/core/swim-contract.ts'
import type { EventQueue } from '../../src/testing/event-queue.ts'

/** The quality of all links. It may be changed while the simulation runs. */
export interface Conditions {
  /** The fraction of datagrams and TCP segments that are lost. */
  lossRate: number
  latencyMs: number
  /** The maximum random extra latency of a datagram, which causes reordering. */
  jitterMs: number
  duplicateRate: number
}

/** The UDP socket and TCP listener of one node. */
export interface Endpoint {
  readonly receive: (bytes: Uint8Array, from: HostPort) => void
  /** Handles the request of a new stream. `reply` takes the response, or undefined to close the stream without one. */
  readonly accept: (bytes: Uint8Array, from: HostPort, reply: (bytes: Uint8Array | undefined) => void) => void
  /** Called when the named node, which held a connection to this node, has exited. */
  readonly handleLostConnection?: (name: string) => void
  /** Returns false while the host is suspended or its listen backlog is full. */
  readonly takesConnections: () => boolean
}

export interface StreamRequest {
  readonly from: HostPort
  readonly to: HostPort
  readonly bytes: Uint8Array
  readonly expectReply: boolean
  readonly timeoutMs: number
  /** The default is `timeoutMs`. */
  readonly connectMs?: number | undefined
  /** Decodes the reply. */
  readonly decode: (bytes: Uint8Array) => ExchangeResult
  readonly done: (result: ExchangeResult) => void
}

export interface Block {
  /** The time that it takes to read each queued item after the release. */
  readonly readMs?: number
  /** The number of packets that the receive buffer holds. */
  readonly bufferPackets?: number
}

export interface NetworkCounts {
  packets: number
  bytes: number
  lost: number
  cut: number
  duplicated: number
  /** Packets that were sent to an address without a listener. */
  undelivered: number
  overtaken: number
  streams: number
  /** The bytes of requests and replies, without TCP overhead. */
  streamBytes: number
  streamFailures: number
}

/**
 * Something that intercepts connections to an address. A `firewall` refuses them, and a `full` backlog ignores them.
 * The proxies accept them even if the process is down. In that case `proxy` closes them at once, `patient-proxy` after
 * retrying for three seconds, and `silent-proxy` never.
 */
export type Gate = 'firewall' | 'full' | 'proxy' | 'patient-proxy' | 'silent-proxy'

interface IdleConnection {
  readonly name: string
  readonly from: string
  readonly target: string
  readonly onEnd: () => void
}

interface Cut {
  readonly from: ReadonlySet<string>
  readonly to: ReadonlySet<string>
}

const CONNECT_TIMEOUT_MS = 3_000
/** HAProxy retries after one, two and three seconds. */
const PROXY_RETRY_MS = 3_000
/** The initial retransmission timeouts of Linux, for a SYN and for a data segment. */
const SYN_RTO_MS = 1_000
const SEGMENT_RTO_MS = 200
/** The OS retransmits a FIN for this long. */
const FIN_MS_MAX = 60_000

export interface NetworkOptions {
  readonly clock: EventQueue
  readonly random: Random
  readonly conditions: Conditions
  /** Called for every datagram that is sent. */
  readonly onPacket: (from: string, to: string, bytes: Uint8Array) => void
}

export class VirtualNetwork {
  /** The TCP bytes that each address has sent and received. */
  readonly streamBytesAt: Map<string, number> = new Map()
  readonly conditions: Conditions
  /** Drops the datagrams for which it returns true. */
  lose: ((bytes: Uint8Array, to: string) => boolean) | undefined
  readonly counts: NetworkCounts = {
    packets: 0,
    bytes: 0,
    lost: 0,
    cut: 0,
    duplicated: 0,
    undelivered: 0,
    overtaken: 0,
    streams: 0,
    streamBytes: 0,
    streamFailures: 0,
  }
  readonly #options: NetworkOptions
  readonly #endpoints = new Map<string, Endpoint>()
  /** The addresses whose host is down, so that connections to them time out instead of being refused. */
  readonly #downHosts = new Set<string>()
  readonly #cuts = new Set<Cut>()
  readonly #idleConnections = new Set<IdleConnection>()
  /** The connections that are waiting for a reply. */
  readonly #pendingRequests = new Set<{ readonly target: string; readonly reset: () => void }>()
  readonly #gates = new Map<string, Gate>()
  readonly #exhausted = new Set<string>()
  readonly #rejecting = new Set<string>()
  readonly #blocked = new Set<string>()
  /**
   * The queued output and input of blocked addresses. An input queue remains after the release until it has been read.
   */
  readonly #unsent = new Map<string, (() => void)[]>()
  readonly #unread = new Map<string, { readonly waiting: (() => void)[]; readonly max: number }>()
  /** Caches formatted addresses, because every packet needs two. */
  readonly #formatted = new Map<string, Map<number, string>>()
  /** Reordering is counted at only one address, because it costs a map lookup per packet. */
  #reorderTarget: string | undefined
  readonly #lastArrival = new Map<string, number>()

  constructor(options: NetworkOptions) {
    this.#options = options
    this.conditions = { ...options.conditions }
  }

  attach(address: string, endpoint: Endpoint): void {
    this.#downHosts.delete(address)
    this.#reorderTarget ??= address
    this.#endpoints.set(address, endpoint)
  }

  detach(address: string, hostDown: boolean): void {
    this.#endpoints.delete(address)
    if (hostDown) {
      this.#downHosts.add(address)
      return
    }
    this.#resetConnections(address)
    for (const watch of this.#idleConnections) if (watch.from === address) this.#closeFromSource(watch)
  }

  /** Drops all traffic from the first addresses to the second, until the returned function is called. */
  cut(from: Iterable<string>, to: Iterable<string>): () => void {
    const cut: Cut = { from: new Set(from), to: new Set(to) }
    this.#cuts.add(cut)
    return () => this.#cuts.delete(cut)
  }

  /**
   * Models the anomaly of the Lifeguard paper: the process keeps running, but its input and output are queued until the
   * returned function is called. The output is then sent at once. The input is read in order, at `readMs` per item, and
   * new input queues behind it. Datagrams are lost while `bufferPackets` items are queued.
   */
  block(address: string, { readMs = 0, bufferPackets = Number.POSITIVE_INFINITY }: Block = {}): () => void {
    this.#blocked.add(address)
    const unread = this.#unread.get(address)?.waiting ?? []
    this.#unread.set(address, { waiting: unread, max: bufferPackets })
    const unsent: (() => void)[] = []
    this.#unsent.set(address, unsent)
    return () => {
      this.#blocked.delete(address)
      this.#unsent.delete(address)
      for (const pass of unsent) pass()
      this.#read(address, unread, readMs)
    }
  }

  #read(address: string, unread: (() => void)[], readMs: number): void {
    while (!this.#blocked.has(address)) {
      const next = unread.shift()
      if (next === undefined) {
        this.#unread.delete(address)
        return
      }
      next()
      if (readMs > 0) {
        this.#options.clock.after(readMs, () => this.#read(address, unread, readMs))
        return
      }
    }
  }

  send(from: HostPort, to: HostPort, bytes: Uint8Array): void {
    this.#whenWritable(this.#format(from), () => this.#send(from, to, bytes))
  }

  #send(from: HostPort, to: HostPort, bytes: Uint8Array): void {
    const { random, onPacket } = this.#options
    const source = this.#format(from)
    const target = this.#format(to)
    this.counts.packets++
    this.counts.bytes += bytes.length
    onPacket(source, target, bytes)
    if (this.#isCut(source, target)) this.counts.cut++
    else if (random() < this.conditions.lossRate || this.lose?.(bytes, target) === true) this.counts.lost++
    else {
      this.#deliver(from, target, bytes)
      if (this.conditions.duplicateRate > 0 && random() < this.conditions.duplicateRate) {
        this.counts.duplicated++
        this.#deliver(from, target, bytes)
      }
    }
  }

  /**
   * Connects, sends a request and waits for the reply. `done` is called once, at the latest when both timeouts have
   * expired.
   */
  exchange(request: StreamRequest): void {
    this.#whenWritable(formatHostPort(request.from), () => this.#exchange(request))
  }

  /**
   * Models an idle connection that the node `name` holds open. Each side is notified when the other side's process
   * exits, unless the other side's host goes down with it.
   */
  watch(name: string, { from, to }: Pick<StreamRequest, 'from' | 'to'>, onEnd: () => void): () => void {
    const target = formatHostPort(to)
    const watch: IdleConnection = { name, from: formatHostPort(from), target, onEnd }
    this.#idleConnections.add(watch)
    if (!this.#endpoints.has(target)) this.#closeFromTarget(watch)
    return () => this.#idleConnections.delete(watch)
  }

  /**
   * Intercepts connections to an address, until the returned function is called. A firewall also resets open
   * connections.
   */
  gate(address: string, gate: Gate): () => void {
    this.#gates.set(address, gate)
    if (gate === 'firewall') this.#resetConnections(address)
    return () => this.#gates.delete(address)
  }

  /**
   * A firewall on this host rejects every connection that its process opens, until the returned function is called. With
   * `resetsOpen`, the process also sees all of its open connections close, in both directions.
   */
  rejectOutgoing(address: string, resetsOpen: boolean): () => void {
    this.#rejecting.add(address)
    for (const watch of resetsOpen ? this.#idleConnections : []) {
      if (watch.from !== address && watch.target !== address) continue
      this.#idleConnections.delete(watch)
      const notify =
        watch.from === address ? watch.onEnd : () => this.#endpoints.get(address)?.handleLostConnection?.(watch.name)
      this.#options.clock.after(0, notify)
    }
    return () => this.#rejecting.delete(address)
  }

  /** Makes connections from this address fail with EMFILE, until the returned function is called. */
  exhaust(address: string): () => void {
    this.#exhausted.add(address)
    return () => this.#exhausted.delete(address)
  }

  #resetConnections(address: string): void {
    for (const pending of this.#pendingRequests)
      if (pending.target === address) this.#options.clock.after(this.#latency(), pending.reset)
    for (const watch of this.#idleConnections) if (watch.target === address) this.#closeFromTarget(watch)
  }

  #closeFromTarget(watch: IdleConnection): void {
    const limits = { rtoMs: SEGMENT_RTO_MS, until: this.#options.clock.now + FIN_MS_MAX }
    this.#oneWay(watch.target, watch.from, limits, () => {
      if (this.#idleConnections.delete(watch)) this.#whenReadable(watch.from, watch.onEnd)
    })
  }

  #closeFromSource(watch: IdleConnection): void {
    this.#idleConnections.delete(watch)
    const { name, from, target } = watch
    const limits = { rtoMs: SEGMENT_RTO_MS, until: this.#options.clock.now + FIN_MS_MAX }
    this.#oneWay(from, target, limits, () =>
      this.#whenReadable(target, () => this.#endpoints.get(target)?.handleLostConnection?.(name)),
    )
  }

  #exchange(request: StreamRequest): void {
    this.counts.streams++
    this.#countStream(request, request.bytes.length)
    const { clock } = this.#options
    let ended = false
    const finish = (result: ExchangeResult): void => {
      if (ended) return
      ended = true
      if (!result.ok) this.counts.streamFailures++
      this.#whenReadable(formatHostPort(request.from), () => request.done(result))
    }
    const connectMs = Math.min(CONNECT_TIMEOUT_MS, request.connectMs ?? request.timeoutMs)
    const connectBy = clock.now + connectMs
    const [source, target] = [formatHostPort(request.from), formatHostPort(request.to)]
    if (this.#exhausted.has(source)) {
      clock.after(0, () => finish({ ok: false, error: 'connect EMFILE', door: 'untried' }))
      return
    }
    if (this.#rejecting.has(source)) {
      clock.after(0, () => finish({ ok: false, error: 'connection refused', door: 'refused' }))
      return
    }
    clock.at(connectBy, () => {
      if (!connected) finish({ ok: false, error: `no connection within ${Math.round(connectMs)} ms`, door: 'silent' })
    })
    let connected = false
    this.#roundTrip(source, target, { rtoMs: SYN_RTO_MS, until: connectBy }, () => {
      const endpoint = this.#endpoints.get(target)
      const gate = this.#gates.get(target)
      if (ended || gate === 'full' || this.#downHosts.has(target) || endpoint?.takesConnections() === false) return
      connected = true
      if (endpoint === undefined && gate !== undefined && gate !== 'firewall') {
        const closed = (): void => finish({ ok: false, error: 'closed without a reply', door: 'closed' })
        if (gate !== 'silent-proxy') clock.after(gate === 'proxy' ? 0 : PROXY_RETRY_MS, closed)
        clock.after(request.timeoutMs, () => finish({ ok: false, error: 'no reply', door: 'accepted' }))
      } else if (gate === 'firewall' || endpoint === undefined)
        finish({ ok: false, error: 'connection refused', door: 'refused' })
      else this.#sendRequest(request, endpoint, finish)
    })
  }

  #sendRequest(request: StreamRequest, endpoint: Endpoint, finish: (result: ExchangeResult) => void): void {
    const { clock } = this.#options
    const [source, target] = [formatHostPort(request.from), formatHostPort(request.to)]
    const until = clock.now + request.timeoutMs
    const pending = { target, reset: () => finish({ ok: false, error: 'connection reset', door: 'closed' }) }
    this.#pendingRequests.add(pending)
    clock.at(until, () => {
      this.#pendingRequests.delete(pending)
      finish({ ok: false, error: `no reply within ${Math.round(request.timeoutMs)} ms`, door: 'accepted' })
    })
    const limits = { rtoMs: SEGMENT_RTO_MS, until }
    const answer = (reply: Uint8Array | undefined): void =>
      this.#oneWay(target, source, limits, () => {
        this.#countStream(request, reply?.length ?? 0)
        if (reply !== undefined) finish(request.decode(reply))
        else if (request.expectReply) finish({ ok: false, error: 'closed without a reply', door: 'closed' })
        else finish({ ok: true, message: undefined })
      })
    const answered = (reply: Uint8Array | undefined): void => this.#whenWritable(target, () => answer(reply))
    this.#oneWay(source, target, limits, () => {
      if (this.#endpoints.get(target) !== endpoint) finish({ ok: false, error: 'connection reset', door: 'closed' })
      else this.#whenReadable(target, () => endpoint.accept(request.bytes, request.from, answered))
    })
  }

  #deliver(from: HostPort, target: string, bytes: Uint8Array): void {
    const { clock } = this.#options
    const at = clock.now + this.#latency()
    if (target === this.#reorderTarget) this.#countReordering(from.host, at)
    clock.at(at, () => {
      const endpoint = this.#endpoints.get(target)
      if (endpoint === undefined) this.counts.undelivered++
      else if (this.#isFull(target)) this.counts.lost++
      else this.#whenReadable(target, () => endpoint.receive(bytes, from))
    })
  }

  #countReordering(source: string, at: number): void {
    const previous = this.#lastArrival.get(source) ?? 0
    if (at < previous) this.counts.overtaken++
    else this.#lastArrival.set(source, at)
  }

  #roundTrip(a: string, b: string, limits: { rtoMs: number; until: number }, run: () => void): void {
    this.#retransmit(() => this.#passes(a, b) && this.#passes(b, a), 2, limits, run)
  }

  #oneWay(from: string, to: string, limits: { rtoMs: number; until: number }, run: () => void): void {
    this.#retransmit(() => this.#passes(from, to), 1, limits, run)
  }

  #retransmit(passes: () => boolean, hops: number, limits: { rtoMs: number; until: number }, run: () => void): void {
    const { clock } = this.#options
    if (clock.now > limits.until) return
    if (passes()) {
      clock.after(hops * this.#latency(), run)
      return
    }
    const later = { rtoMs: 2 * limits.rtoMs, until: limits.until }
    clock.after(limits.rtoMs, () => this.#retransmit(passes, hops, later, run))
  }

  #passes(from: string, to: string): boolean {
    return !this.#isCut(from, to) && this.#options.random() >= this.conditions.lossRate
  }

  /** Runs an output action at once, or when the address is unblocked. */
  #whenWritable(address: string, run: () => void): void {
    const queue = this.#unsent.size === 0 ? undefined : this.#unsent.get(address)
    if (queue === undefined) run()
    else queue.push(run)
  }

  /** Runs an input action at once, or after all earlier input has been read. */
  #whenReadable(address: string, run: () => void): void {
    const queue = this.#unread.size === 0 ? undefined : this.#unread.get(address)
    if (queue === undefined) run()
    else queue.waiting.push(run)
  }

  #isFull(address: string): boolean {
    const queue = this.#unread.size === 0 ? undefined : this.#unread.get(address)
    return queue !== undefined && queue.waiting.length >= queue.max
  }

  #format(address: HostPort): string {
    let ports = this.#formatted.get(address.host)
    if (ports === undefined) {
      ports = new Map()
      this.#formatted.set(address.host, ports)
    }
    let text = ports.get(address.port)
    if (text === undefined) {
      text = formatHostPort(address)
      ports.set(address.port, text)
    }
    return text
  }

  #isCut(from: string, to: string): boolean {
    for (const cut of this.#cuts) if (cut.from.has(from) && cut.to.has(to)) return true
    return false
  }

  #latency(): number {
    const { latencyMs, jitterMs } = this.conditions
    return latencyMs + jitterMs * this.#options.random()
  }

  #countStream({ from, to }: { from: HostPort; to: HostPort }, bytes: number): void {
    this.counts.streamBytes += bytes
    for (const address of [from, to].map((each) => formatHostPort(each)))
      this.streamBytesAt.set(address, (this.streamBytesAt.get(address) ?? 0) + bytes)
  }
}
