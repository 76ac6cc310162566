/**
 * The store behind Socket.IO's connection state recovery in one namespace. Socket.IO's own store is not used, because
 * it has no size limit, never stops its timer, and modifies the packets that are also sent to other servers.
 *
 * One log holds the recent events and the room changes of all clients, so the recipients of each event are known. When
 * an event is discarded, its recipients are marked. A client can therefore recover however old its offset is, unless it
 * has missed a discarded event.
 */
import type { BroadcastOptions, Session } from 'socket.io-adapter'
import type { MemoryBudget } from '../base/memory-budget.ts'
import { sizeOf } from '../base/value-size.ts'

/** What Socket.IO saves of a client. `sid` is the socket ID, and `pid` is a secret that only the client knows. */
export type SavedSession = Omit<Session, 'missedPackets'>

/** A client that is connected, or that is away and may return. Positions are sequence numbers in the log. */
interface Client {
  readonly sid: string
  readonly pid: string
  readonly rooms: Set<string>
  /** The rooms that the client was in at the start of the log. */
  readonly roomsAtLogStart: Set<string>
  /** The position at which the session began. */
  readonly since: number
  /** The position of the newest discarded event for this client. */
  lastDiscarded: number
}

interface Absence {
  readonly session: SavedSession
  readonly expiresAt: number
  /** The first position to replay. It is set while the client is reconnecting. */
  resumeAt?: number | undefined
}

interface StoredEvent {
  readonly rooms: ReadonlySet<string>
  readonly except: ReadonlySet<string> | undefined
  readonly data: unknown[]
  readonly bytes: number
  readonly expiresAt: number
}

/** The client has joined or left the room. */
interface RoomChange {
  readonly client: Client
  readonly room: string
}

/** The memory of a stored event without its data. */
const EVENT_BYTES = 400
export const SESSIONS_MAX = 100_000
export const EVENTS_MAX = 100_000
export const ROOM_CHANGES_MAX = 300_000
/**
 * Events are kept this much longer than sessions, because a client misses events before the server notices that the
 * connection is broken. With Socket.IO's default heartbeat, that takes up to 45 s.
 */
const DETECTION_MS = 60_000

export class Sessions {
  readonly #durationMs: number
  readonly #offsetPrefix: string
  readonly #budget: MemoryBudget
  /** The log keeps the application's own objects, which many events may share. */
  readonly #counted = new WeakSet<object>()
  readonly #bySid = new Map<string, Client>()
  readonly #byPid = new Map<string, Client>()
  /** Oldest first. */
  readonly #away = new Map<Client, Absence>()
  /** The members of each room at the start of the log. */
  readonly #membersAtLogStart = new Map<string, Set<Client>>()
  /** By position. The positions from `#first` up to `#next` are stored. */
  readonly #log = new Map<number, StoredEvent | RoomChange>()
  #first = 0
  #next = 0
  #eventCount = 0

  /** `storeId` must be unique, because a client may present an offset that it received from another server. */
  constructor(durationMs: number, storeId: string, budget: MemoryBudget) {
    this.#budget = budget
    this.#durationMs = durationMs
    this.#offsetPrefix = `${storeId}.`
  }

  /** The offset of a client that has received all of its events so far. */
  get offset(): string {
    return this.#offsetPrefix + (this.#next - 1)
  }

  hasSocket(sid: string): boolean {
    return this.#bySid.has(sid)
  }

  socketIdOf(pid: string): string | undefined {
    return this.#byPid.get(pid)?.sid
  }

  isConnected(sid: string): boolean {
    const client = this.#bySid.get(sid)
    return client !== undefined && !this.#away.has(client)
  }

  /** Starts a new session. */
  begin(sid: string, pid: string): void {
    const client: Client = {
      sid,
      pid,
      rooms: new Set(),
      roomsAtLogStart: new Set(),
      since: this.#next,
      lastDiscarded: -1,
    }
    this.#bySid.set(sid, client)
    this.#byPid.set(pid, client)
  }

  /** Records that a connected client joins or leaves a room. */
  setMember(sid: string, room: string, isMember: boolean, now: number): void {
    const client = this.#bySid.get(sid)
    if (client === undefined || this.#away.has(client) || client.rooms.has(room) === isMember) return
    toggle(client.rooms, room)
    this.#log.set(this.#next++, { client, room })
    this.#trimLog(now)
  }

  /**
   * Stores an event, and returns its data with the offset appended. A client presents the last offset that it has
   * received when it reconnects.
   */
  record(values: readonly unknown[], { rooms, except }: BroadcastOptions, now: number): unknown[] {
    const data = [...values, this.#offsetPrefix + this.#next]
    const { heap, outside } = sizeOf(data, this.#counted)
    const bytes = EVENT_BYTES + heap + outside
    this.#log.set(this.#next++, { data, bytes, rooms, except, expiresAt: now + this.#durationMs + DETECTION_MS })
    this.#eventCount++
    this.#budget.chargeCache(this, bytes)
    this.#trimLog(now)
    return data
  }

  /** Keeps the session of a client whose connection has broken. */
  save(session: SavedSession, now: number): void {
    const client = this.#bySid.get(session.sid)
    if (client !== undefined) this.#away.set(client, { session, expiresAt: now + this.#durationMs })
    this.#expireSessions(now)
  }

  /** A socket has closed, or has failed to connect. Its session ends unless it was saved. */
  handleClose(sid: string): void {
    const client = this.#bySid.get(sid)
    const absence = client && this.#away.get(client)
    if (absence !== undefined) absence.resumeAt = undefined
    else if (client !== undefined) this.#remove(client)
  }

  /**
   * Reserves a saved session for a client that is reconnecting. Returns undefined if the session is unknown or already
   * reserved, if the offset is unknown, or if an event that the client has missed was discarded.
   */
  reserve(pid: string, offset: string, now: number): SavedSession | undefined {
    this.#expireSessions(now)
    this.#trimLog(now)
    const client = this.#byPid.get(pid)
    const absence = client && this.#away.get(client)
    if (client === undefined || absence === undefined || absence.resumeAt !== undefined) return undefined
    const position = offset.startsWith(this.#offsetPrefix) ? offset.slice(this.#offsetPrefix.length) : ''
    // A client keeps the offset of its previous session until it receives an event.
    const resumeAt = Math.max(Number(position) + 1, client.since)
    if (!/^\d+$/.test(position) || resumeAt > this.#next || resumeAt <= client.lastDiscarded)
      return void this.#remove(client)
    absence.resumeAt = resumeAt
    return absence.session
  }

  /**
   * Connects a client whose session is reserved, and returns the events that it has missed. Returns undefined if the
   * session or one of those events has been discarded since the reservation.
   */
  resume(sid: string): unknown[][] | undefined {
    const client = this.#bySid.get(sid)
    if (client === undefined) return undefined
    const resumeAt = this.#away.get(client)?.resumeAt
    if (resumeAt === undefined || resumeAt <= client.lastDiscarded) return void this.#remove(client)
    this.#away.delete(client)
    // Reading the log backwards undoes the client's room changes one by one.
    const [rooms, missed] = [new Set(client.rooms), [] as unknown[][]]
    for (let position = this.#next - 1; position >= Math.max(resumeAt, this.#first); position--) {
      const entry = this.#log.get(position) as StoredEvent | RoomChange
      if ('data' in entry) {
        if (isRecipient(rooms, entry)) missed.push(entry.data)
      } else if (entry.client === client) toggle(rooms, entry.room)
    }
    return missed.reverse()
  }

  /** Records the rooms of a client that has just connected, which middleware may have changed. */
  setRooms(sid: string, rooms: ReadonlySet<string>, now: number): void {
    for (const room of [...(this.#bySid.get(sid)?.rooms ?? []), ...rooms])
      this.setMember(sid, room, rooms.has(room), now)
  }

  #remove(client: Client): void {
    this.#bySid.delete(client.sid)
    this.#byPid.delete(client.pid)
    this.#away.delete(client)
    for (const room of client.roomsAtLogStart) this.#applyAtLogStart({ client, room })
  }

  #expireSessions(now: number): void {
    for (const [client, { expiresAt }] of this.#away) {
      if (expiresAt >= now && this.#away.size <= SESSIONS_MAX) return
      this.#remove(client)
    }
  }

  #trimLog(now: number): void {
    for (let entry = this.#log.get(this.#first); entry !== undefined; entry = this.#log.get(this.#first)) {
      if ('data' in entry) {
        const isFull = this.#eventCount > EVENTS_MAX || this.#log.size - this.#eventCount > ROOM_CHANGES_MAX
        if (entry.expiresAt >= now && !isFull) return
      }
      this.evictOldest()
    }
  }

  evictOldest(): void {
    const entry = this.#log.get(this.#first)
    if (entry === undefined) return
    if ('data' in entry) {
      this.#markRecipients(entry, this.#first)
      this.#eventCount--
      this.#budget.chargeCache(this, -entry.bytes)
    } else if (this.#bySid.has(entry.client.sid)) this.#applyAtLogStart(entry)
    this.#log.delete(this.#first++)
  }

  /** Returns the memory of the log to the budget. */
  close(): void {
    while (this.#log.size > 0) this.evictOldest()
  }

  #markRecipients({ rooms, except }: StoredEvent, position: number): void {
    const groups = rooms.size === 0 ? [this.#bySid] : [...rooms].map((room) => this.#membersAtLogStart.get(room))
    for (const group of groups)
      for (const client of group?.values() ?? [])
        if (!overlap(client.roomsAtLogStart, except)) client.lastDiscarded = position
  }

  #applyAtLogStart({ client, room }: RoomChange): void {
    const members = this.#membersAtLogStart.get(room) ?? new Set()
    toggle(client.roomsAtLogStart, room)
    toggle(members, client)
    if (members.size === 0) this.#membersAtLogStart.delete(room)
    else this.#membersAtLogStart.set(room, members)
  }
}

function isRecipient(clientRooms: ReadonlySet<string>, { rooms, except }: StoredEvent): boolean {
  return (rooms.size === 0 || overlap(clientRooms, rooms)) && !overlap(clientRooms, except)
}

function overlap(some: ReadonlySet<string>, others: ReadonlySet<string> | undefined): boolean {
  if (others === undefined) return false
  if (some.size < others.size) return overlap(others, some)
  for (const room of others) if (some.has(room)) return true
  return false
}

function toggle<Item>(items: Set<Item>, item: Item): void {
  if (!items.delete(item)) items.add(item)
}
