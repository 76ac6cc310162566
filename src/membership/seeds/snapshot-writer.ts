/**
 * Keeps the snapshot file up to date. Writes are debounced, run one at a time, and are skipped if the contents are
 * unchanged. The node never waits long for the disk. A failed write is reported once, counted and retried.
 *
 * An empty list is never written. A node that loses all other members keeps their last addresses, because that is when
 * it needs them most after a restart.
 */
import type { HostPort } from '../../base/address.ts'
import type { Clock, Timer } from '../../base/clock.ts'
import { asError, invalidOption } from '../../base/errors.ts'
import { within } from '../../base/promises.ts'
import type { Notice } from '../core/effects.ts'
import type { Member } from '../core/member.ts'
import { encodeSnapshot, membersToKeep, parseSnapshot, SNAPSHOT_BYTES_MAX } from './snapshot.ts'
import { SnapshotFile } from './snapshot-file.ts'

interface SnapshotSource {
  readonly members: () => readonly Member[]
  readonly onNotice: (notice: Notice) => void
}

interface Owner {
  readonly clock: Clock
  readonly cluster: string
  readonly name: string
}

/** The debounce delay, which turns a burst of changes into one write. */
const DELAY_MS = 500
/** The minimum time between two writes. */
const INTERVAL_MS = 2_000
/** The wait after a failed write. */
const RETRY_MS = 15_000
/** The timeouts for a disk that hangs: the first applies at the start, and the second on leave and close. */
const OPEN_TIMEOUT_MS = 5_000
const LAST_WRITE_TIMEOUT_MS = 1_000

export class SnapshotWriter {
  /** The member addresses that the file contained when this node started. */
  readonly initialAddresses: readonly HostPort[]
  readonly #file: SnapshotFile
  readonly #owner: Owner
  /** The current contents of the file, if they are known. */
  #written: string | undefined
  readonly #ignored: string | undefined
  #source: SnapshotSource = { members: () => [], onNotice: () => {} }
  #state: 'open' | 'left' | 'closed' = 'open'
  #timer: Timer | undefined
  #changed = false
  #isWriting = false
  /** The last write in the queue. */
  #last: Promise<void> = Promise.resolve()
  #nextAt = 0
  #failing = false
  #errors = 0

  private constructor(file: SnapshotFile, owner: Owner, found: LoadedSnapshot) {
    this.#file = file
    this.#owner = owner
    this.initialAddresses = found.initialAddresses ?? []
    this.#written = found.text
    this.#ignored = found.ignored
  }

  /**
   * Rejects with INVALID_OPTION if the path can never be used. A file that cannot be read as a snapshot is ignored and
   * reported.
   */
  static async open(path: string, owner: Owner): Promise<SnapshotWriter> {
    if (path === '') throw invalidOption("snapshot must be the path of a file, got ''")
    const opened = (async (): Promise<SnapshotWriter> => {
      const file = await SnapshotFile.open(path)
      return new SnapshotWriter(file, owner, await loadSnapshot(file, owner.cluster))
    })()
    const writer = await within(opened, OPEN_TIMEOUT_MS, owner.clock)
    if (writer !== undefined) return writer
    throw invalidOption(`snapshot '${path}': the disk did not answer within ${OPEN_TIMEOUT_MS} ms`)
  }

  /** The number of failed writes. */
  get errors(): number {
    return this.#errors
  }

  start(source: SnapshotSource): void {
    this.#source = source
    if (this.#ignored !== undefined) this.#report(`ignored: ${this.#ignored}`)
    if (this.#file.problem !== undefined) this.#reportFailure(this.#file.problem)
  }

  /** Schedules a write after a member event. The write is skipped if the contents turn out to be unchanged. */
  handleChange(): void {
    this.#changed = true
    this.#scheduleWrite()
  }

  /**
   * Writes the current members as the last write before a restart, and waits at most one second for the disk. If
   * several nodes leave together, each one remembers the nodes that left after it, so they find each other again.
   */
  async handleLeave(): Promise<void> {
    if (this.#state !== 'open') return
    this.#state = 'left'
    this.#owner.clock.clearTimer(this.#timer)
    this.#timer = undefined
    const members = this.#source.members()
    this.#enqueue(() => this.#writeMembers(members))
    await within(this.#last, LAST_WRITE_TIMEOUT_MS, this.#owner.clock)
  }

  /** Resumes writing after a leave. */
  resume(): void {
    if (this.#state !== 'left') return
    this.#state = 'open'
    this.handleChange()
  }

  /** Writes pending changes, and waits at most one second for the disk. */
  async close(): Promise<void> {
    this.#owner.clock.clearTimer(this.#timer)
    if (this.#state === 'open' && this.#changed) this.#enqueue(() => this.#writeMembers(this.#source.members()))
    this.#state = 'closed'
    await within(this.#last, LAST_WRITE_TIMEOUT_MS, this.#owner.clock)
  }

  #scheduleWrite(): void {
    if (this.#state !== 'open' || this.#timer !== undefined || this.#isWriting) return
    this.#timer = this.#owner.clock.setTimeout(
      () => {
        this.#timer = undefined
        this.#enqueue(() => this.#writeMembers(this.#source.members()))
      },
      Math.max(DELAY_MS, this.#nextAt - this.#owner.clock.monotonicMs()),
    )
  }

  #enqueue(work: () => Promise<void>): void {
    this.#isWriting = true
    this.#last = this.#last.then(work).finally(() => {
      this.#isWriting = false
      if (this.#changed) this.#scheduleWrite()
    })
  }

  async #writeMembers(members: readonly Member[]): Promise<void> {
    this.#changed = false
    const kept = membersToKeep(members, this.#owner.name)
    if (kept.length > 0) await this.#write(encodeSnapshot(this.#owner.cluster, kept))
  }

  /** Never rejects. */
  async #write(text: string): Promise<void> {
    if (text === this.#written) return
    try {
      await this.#file.write(text)
      this.#written = text
      this.#failing = false
      this.#nextAt = this.#owner.clock.monotonicMs() + INTERVAL_MS
    } catch (error) {
      this.#errors++
      this.#changed = true
      this.#nextAt = this.#owner.clock.monotonicMs() + RETRY_MS
      this.#reportFailure(asError(error).message)
    }
  }

  /** Reports only the first failure, until a write succeeds again. */
  #reportFailure(reason: string): void {
    if (!this.#failing) this.#report(`not written: ${reason}`)
    this.#failing = true
  }

  #report(reason: string): void {
    this.#source.onNotice({ kind: 'snapshot', path: this.#file.path, reason })
  }
}

interface LoadedSnapshot {
  readonly initialAddresses?: readonly HostPort[]
  readonly text?: string
  readonly ignored?: string
}

async function loadSnapshot(file: SnapshotFile, cluster: string): Promise<LoadedSnapshot> {
  const bytes = await file.read(SNAPSHOT_BYTES_MAX + 1)
  if (bytes === undefined) return {}
  if (bytes.length > SNAPSHOT_BYTES_MAX) return { ignored: `it is larger than ${SNAPSHOT_BYTES_MAX} bytes` }
  const text = bytes.toString()
  const parsed = parseSnapshot(text, cluster)
  return parsed.ok ? { initialAddresses: parsed.addresses, text } : { ignored: parsed.reason }
}
