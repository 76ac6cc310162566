/**
 * The Socket.IO adapter of one namespace. It performs each operation locally, and sends it to the other servers as a
 * command. It extends Socket.IO's in-memory adapter, because Socket.IO's cluster adapter cannot stop waiting for the
 * acknowledgements of a server that has died.
 */
import { Adapter, type BroadcastOptions, type Room, type Session } from 'socket.io-adapter'
import { ChurnSet } from '../base/churn-map.ts'
import { asError, invalidInput } from '../base/errors.ts'
import { budgetOf } from '../base/memory-budget.ts'
import { checkOptions, checkValue, mustBe } from '../base/options.ts'
import type { ShoalNode } from '../index.ts'
import type { Command } from './message.ts'
import { isReleased, isReleasing, releaseClients, releaseSocket } from './release.ts'
import { Servers } from './servers.ts'
import { type SavedSession, Sessions } from './sessions.ts'

/** Options of {@link createAdapter}. */
export interface AdapterOptions {
  /** The application name, 1 to 64 characters. Servers share their rooms with all servers of the same name. */
  readonly name: string
}

type Answer = (value: unknown) => void
type Count = (count: number) => void
type Begin = (expect: Count, ack: Answer) => void
type Packet = { readonly type: number; readonly data: unknown[]; readonly id?: number }

/** The Socket.IO packet type of an event. */
const EVENT = 2
/** The default timeout for responses, which is the same as in Socket.IO's own adapters. */
const RESPONSE_TIMEOUT_MS = 5_000
const nodeRule = mustBe('a node', (node) => typeof (node as ShoalNode)?.provide === 'function', 'await createNode()')
const nameRule = mustBe('1 to 64 characters', (name) => typeof name === 'string' && /^.{1,64}$/.test(name))
const NO_NAME =
  "createAdapter needs the option 'name', because all servers with the same name share their rooms; give each application its own name, such as { name: 'shop' }. The name is part of the service 'shoal.socket.io.<name>', so use it in authorize and waitForServices too"
const applications = new WeakMap<ShoalNode, Map<string, Servers>>()

/**
 * Creates a Socket.IO adapter that delivers broadcasts and other operations to the Socket.IO servers of the cluster.
 * Pass it as the server's `adapter` option or to `io.adapter()`. Throws `INVALID_ARGUMENT` for an invalid node or
 * option.
 *
 * Values are sent as JSON, extended with binary data, dates, bigints and `undefined`. Before Socket.IO 4.7.5,
 * `io.close()` does not notify the adapter, so the server stays registered until its node leaves.
 *
 * With `connectionStateRecovery`, clients receive an offset as an extra last argument of each event. Volatile events and
 * events with an acknowledgement are not replayed. `socketsJoin`, `socketsLeave` and `disconnectSockets` do not affect
 * a client while it is away.
 *
 * @example
 * ```ts
 * const io = new Server(3000, { adapter: createAdapter(node, { name: 'chat' }) })
 * io.to('lobby').emit('news', 'Hello') // reaches clients on every server
 * ```
 */
export function createAdapter(node: ShoalNode, options: AdapterOptions): (nsp: unknown) => Adapter {
  const { name } = checkOptions<Partial<AdapterOptions>>('createAdapter', options ?? {}, { name: nameRule })
  const all = applications.getOrInsert(checkValue('node', node, nodeRule), new Map())
  if (name === undefined) throw invalidInput(NO_NAME)
  if (all.size === 0) {
    const read = () =>
      [...all].flatMap(([name, { dropped }]) =>
        Object.entries(dropped).map(([reason, value]) => ({
          value,
          attributes: { 'shoal.name': name, 'shoal.reason': reason },
        })),
      )
    node.measure({
      name: 'shoal.socket_io.dropped',
      kind: 'counter',
      about: 'Socket.IO messages between servers that were dropped, by reason.',
      read,
    })
  }
  const servers = all.getOrInsertComputed(name, () => new Servers(node, `shoal.socket.io.${name}`))
  // Socket.IO calls this function with `new`, so it cannot be an arrow function.
  return function adapterOf(nsp) {
    return new ShoalAdapter(nsp, node, servers)
  }
}

function mayArriveAsString(value: unknown): boolean {
  if (typeof value === 'string') return true
  return typeof value === 'object' && value !== null && 'toJSON' in value && !ArrayBuffer.isView(value)
}

class ShoalAdapter extends Adapter {
  readonly #node: ShoalNode
  readonly #servers: Servers
  readonly #adapterId: number
  /** The pending waits for acknowledgements from local clients or listeners. Calling an entry ends that wait. */
  readonly #waits = new ChurnSet<() => void>()
  /** Undefined unless the server has the option `connectionStateRecovery`. */
  readonly #sessions: Sessions | undefined
  readonly #closed = new AbortController()

  constructor(nsp: unknown, node: ShoalNode, servers: Servers) {
    super(nsp)
    const recovery = this.nsp.server.opts?.connectionStateRecovery
    const storeId = Math.random().toString(36).slice(2)
    if (recovery) this.#sessions = new Sessions(recovery.maxDisconnectionDuration, storeId, budgetOf(node))
    // The budget outlives the node, so the log must leave it when either the adapter or the node closes.
    if (recovery) void node.clock.sleep(Infinity, { signal: this.#closed.signal }).then(() => this.#sessions?.close())
    // Every server has the main namespace, so its adapter releases the clients of all namespaces.
    if (this.nsp.name === '/') node.on('shutdown', this.#handleShutdown)
    this.#node = node
    this.#servers = servers
    this.#adapterId = servers.add(this.nsp.name, async (command, answer) => {
      // `io.adapter()` replaces adapters without closing them.
      if (this.nsp.adapter === this) await this.#execute(command, answer)
    })
  }

  override close(): Promise<void> {
    this.#node.off('shutdown', this.#handleShutdown)
    for (const end of this.#waits) end()
    this.#closed.abort()
    this.#sessions?.close()
    return this.#servers.remove(this.nsp.name, this.#adapterId)
  }

  override async serverCount(): Promise<number> {
    return 1 + this.#servers.nodesOf(this.nsp.name).length
  }

  override broadcast(packet: Packet, options: BroadcastOptions): void {
    const isDirect = this.#isForOneLocalSocket(packet, options)
    if (!isDirect) this.#send('emit', packet.data, options)
    if (isDirect || !isReleasing(this.nsp.server)) this.#emit(packet, options)
  }

  override persistSession(session: SavedSession): void {
    this.#sessions?.save(session, this.#node.clock.now())
  }

  /** The missed events are sent later, by `#handleConnect`, because more can follow while middleware runs. */
  override async restoreSession(pid: string, offset: string): Promise<Session> {
    const sessions = isReleased(this.nsp.server) ? undefined : this.#sessions
    // The client may be back before this server has noticed that the previous connection is broken.
    const previous = this.nsp.sockets.get(sessions?.socketIdOf(pid))
    const released = previous && releaseSocket(previous, this.#node)
    const session = sessions?.reserve(pid, offset, this.#node.clock.now())
    await released
    // Socket.IO starts a new session if there is no result, although its type does not say so.
    return (session && { ...session, missedPackets: [] as unknown[][] }) as Session
  }

  override addAll(id: string, rooms: Set<Room>): Promise<void> | void {
    const sessions = this.#sessions
    if (sessions !== undefined && this.nsp.sockets.has(id)) {
      // A socket joins the room with its own ID at the moment when it becomes connected.
      if (rooms.has(id) && !sessions.isConnected(id)) this.#handleConnect(id, sessions)
      for (const room of rooms) sessions.setMember(id, room, true, this.#node.clock.now())
    }
    return super.addAll(id, rooms)
  }

  override del(id: string, room: Room): Promise<void> | void {
    this.#sessions?.setMember(id, room, false, this.#node.clock.now())
    return super.del(id, room)
  }

  override delAll(id: string): void {
    this.#sessions?.handleClose(id)
    super.delAll(id)
  }

  /**
   * Socket.IO expects one client count from each server. All counts are reported at the end, so that none is missing if
   * a server dies.
   */
  override broadcastWithAck(packet: Packet, options: BroadcastOptions, onCount: Count, ack: Answer): void {
    let count = 0
    const answer: Answer = (value) => {
      count++
      ack(value)
    }
    const others = this.#request('emit', packet.data, answer, options)
    Promise.all([this.#emitWithAck(packet, options, answer), others, this.serverCount()]).then(
      ([, , servers]) => {
        for (let left = servers; left > 0; left--) onCount(left === 1 ? count : 0)
      },
      () => {}, // Socket.IO's own timeout notifies the caller
    )
  }

  override addSockets(options: BroadcastOptions, rooms: Room[]): void {
    this.#send('join', rooms, options)
    super.addSockets(options, rooms)
  }

  override delSockets(options: BroadcastOptions, rooms: Room[]): void {
    this.#send('leave', rooms, options)
    super.delSockets(options, rooms)
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    this.#send('disconnect', [close], options)
    super.disconnectSockets(options, close)
  }

  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    const remote: unknown[] = []
    const requested = this.#request('fetch', [], (socket) => socket instanceof Object && remote.push(socket), options)
    const [local] = await Promise.all([super.fetchSockets(options), requested])
    return local.concat(remote)
  }

  override serverSideEmit(values: unknown[]): void {
    const [ack, answers] = [values.at(-1), [] as unknown[]]
    if (typeof ack !== 'function') this.#send('serverEmit', values)
    else
      this.#request('serverEmit', values.slice(0, -1), (value) => answers.push(value)).then(
        () => ack(null, answers),
        (error: unknown) => ack(error, answers),
      )
  }

  readonly #handleShutdown = (): void => {
    if (this.nsp.adapter === this) releaseClients(this.nsp.server, this.#node)
  }

  /** Starts or resumes a session, just before Socket.IO confirms the connection to the client. */
  #handleConnect(id: string, sessions: Sessions): void {
    const socket = this.nsp.sockets.get(id)
    if (!socket.recovered) sessions.begin(id, socket.pid)
    const missed = socket.recovered ? sessions.resume(id) : []
    sessions.setRooms(id, this.sids.get(id) ?? new Set(), this.#node.clock.now())
    for (const data of missed ?? []) {
      try {
        socket.packet({ type: EVENT, data })
      } catch (error) {
        this.#node.report(asError(error)) // Socket.IO cannot encode the event.
      }
    }
    if (missed !== undefined) return
    // The client must not be told that it has recovered. It reconnects and starts a new session.
    socket.conn.close(true)
    queueMicrotask(() => void releaseSocket(socket, this.#node))
  }

  /**
   * With connection state recovery, Socket.IO turns each `socket.emit` into a broadcast to the room that is named after
   * the socket's ID. The packet has an ID if the socket is to acknowledge it.
   */
  #isForOneLocalSocket(packet: Packet, { rooms, except }: BroadcastOptions): boolean {
    if (packet.id !== undefined) return true
    if (this.#sessions === undefined || rooms.size !== 1 || except?.size) return false
    const [room = ''] = rooms
    return this.sids.has(room) || this.#sessions.hasSocket(room)
  }

  /** Delivers an event to the local clients, and stores it for those that are temporarily disconnected. */
  #emit(packet: Packet, options: BroadcastOptions): void {
    const sessions = packet.id === undefined ? this.#sessions : undefined
    let { data } = packet
    if (sessions !== undefined && !options.flags?.volatile)
      data = sessions.record(data, options, this.#node.clock.now())
    // A volatile event is not stored, but the client would mistake a string at its end for the offset.
    else if (sessions !== undefined && mayArriveAsString(data.at(-1))) data = [...data, sessions.offset]
    super.broadcast(data === packet.data ? packet : { ...packet, data }, options)
  }

  #send(kind: Command['kind'], values: unknown[], options?: BroadcastOptions): void {
    if (!options?.flags?.local) this.#servers.send(this.#createCommand(kind, values, options))
  }

  async #request(kind: Command['kind'], values: unknown[], answer: Answer, options?: BroadcastOptions): Promise<void> {
    const flags = { ...options?.flags, timeout: options?.flags?.timeout || RESPONSE_TIMEOUT_MS }
    if (!flags.local) await this.#servers.request({ ...this.#createCommand(kind, values, options), flags }, answer)
  }

  #createCommand(kind: Command['kind'], values: unknown[], options?: BroadcastOptions): Command {
    const { rooms = [], except = [], flags = {} } = options ?? {}
    return { kind, nsp: this.nsp.name, from: this.#adapterId, rooms: [...rooms], except: [...except], flags, values }
  }

  async #execute({ kind, id, flags, ...command }: Command, answer: Answer): Promise<void> {
    const options = { rooms: new Set(command.rooms), except: new Set(command.except), flags }
    const data = [...command.values]
    if (kind === 'emit' && id === undefined) this.#emit({ type: EVENT, data }, options)
    else if (kind === 'emit') await this.#emitWithAck({ type: EVENT, data }, options, answer)
    else if (kind === 'join') super.addSockets(options, data as Room[])
    else if (kind === 'leave') super.delSockets(options, data as Room[])
    else if (kind === 'disconnect') super.disconnectSockets(options, data[0] === true)
    else if (kind === 'serverEmit' && id === undefined) this.nsp._onServerSideEmit(data)
    else if (kind === 'serverEmit')
      await this.#collect(options, answer, (expect, ack) => {
        expect(1)
        this.nsp._onServerSideEmit([...data, ack])
      })
    // express-session puts its store, which cannot be sent, on the handshake.
    else
      for (const { id, handshake, rooms, data } of await super.fetchSockets(options))
        answer({ id, handshake: { ...handshake, sessionStore: undefined }, rooms: [...rooms], data })
  }

  #emitWithAck(packet: Packet, options: BroadcastOptions, answer: Answer): Promise<void> {
    // A socket would keep the callback for as long as its client stays connected without acknowledging.
    const onTimeout = (): void => {
      for (const socket of this.nsp.sockets.values()) socket.acks.delete(packet.id)
    }
    const begin: Begin = (expect, ack) => super.broadcastWithAck(packet, options, expect, ack)
    return this.#collect(options, answer, begin, onTimeout)
  }

  /**
   * Resolves when the expected acknowledgements have arrived. After the timeout the promise stays pending, because the
   * caller has its own timer.
   */
  #collect({ flags }: BroadcastOptions, answer: Answer, begin: Begin, onTimeout?: () => void): Promise<void> {
    return new Promise((resolve) => {
      let missing = 0
      const end = (): void => {
        clearTimeout(timer)
        this.#waits.delete(end)
        resolve()
      }
      const expect: Count = (more) => {
        missing += more
        if (missing === 0) end()
      }
      const handleTimeout = (): void => {
        this.#waits.delete(end)
        onTimeout?.()
      }
      const timer = setTimeout(handleTimeout, Number(flags?.timeout) || RESPONSE_TIMEOUT_MS).unref()
      this.#waits.add(end)
      begin(expect, (value) => {
        if (!this.#waits.has(end)) return
        answer(value)
        expect(-1)
      })
    })
  }
}
