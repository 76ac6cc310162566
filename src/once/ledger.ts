/**
 * What one node knows of runs: who asks for an id, who runs it, and which are over. Notes of an id are made in turn, so that of
 * two askers one is refused. Has no clock: `now` is an argument.
 */

export interface Note {
  readonly id: string
  /** The node, its boot id and the number of the run there. */
  readonly node: string
  readonly boot: string
  readonly run: number
  /** `free` is over and in nobody's way: it only outlives older news of the same run. */
  readonly phase: 'asks' | 'runs' | 'ended' | 'free'
  /** Grows with each note of a node: of two notes of a run, the later one counts. */
  readonly step: number
  /** If the process that runs it ends, another may run it again. */
  readonly again: boolean
  /** How long the note is kept, unless it is renewed. */
  readonly keepMs: number
  /** When it was made, in ms since 1970. It is shown to operators, and decides nothing. */
  readonly at?: number
}

interface Kept {
  readonly note: Note
  readonly until: number
}

/** All nodes that take part provide it. */
export const ONCE_SERVICE = 'shoal.once'
export const NOTES_MAX = 10_000
export const ID_LENGTH_MAX = 256
/** Of the ids of `keepOne`. */
export const KEPT_PREFIX = 'keepOne '
export const KEEP_MS_MAX: number = 366 * 86_400_000
const PHASES = ['asks', 'runs', 'ended', 'free'] as const

export class Ledger {
  readonly #kept = new Map<string, Kept>()
  readonly #isGone: (holder: Note) => boolean
  readonly #onFull: () => void
  #hasBeenFull = false

  /** `isGone` tells whether the process of a note has ended. `onFull` is called once, when the first id is forgotten too early. */
  constructor(isGone: (holder: Note) => boolean, onFull: () => void = () => {}) {
    this.#isGone = isGone
    this.#onFull = onFull
  }

  /** Returns the note that is in the way, if there is one; the new one is then not made. */
  write(note: Note, now: number): Note | undefined {
    const old = this.#find(note.id, now)
    if (old !== undefined && !isSame(old, note)) {
      if (!this.#isFree(old)) return old
    } else if (old !== undefined && old.step > note.step) return undefined // a late message
    this.#keep(note, now)
    return undefined
  }

  /** Takes what another node knows. Of two runs the one that went further counts. */
  merge(notes: readonly Note[], now: number): void {
    for (const note of notes) {
      const old = this.#find(note.id, now)
      if (old === undefined || this.#isNews(note, old)) this.#keep(note, now)
    }
  }

  #isNews(note: Note, old: Note): boolean {
    if (isSame(note, old)) return note.step > old.step
    return !this.#isFree(note) && (this.#isFree(old) || isFurther(note, old))
  }

  /** For `merge` on another node. */
  all(now: number): Note[] {
    this.#forget(now)
    return [...this.#kept.values()].map(({ note, until }) => ({ ...note, keepMs: until - now }))
  }

  /** Runs that ended with their process and are not run again. */
  lost(now: number): Note[] {
    return this.all(now).filter((note) => note.phase === 'runs' && !note.again && this.#isGone(note))
  }

  #find(id: string, now: number): Note | undefined {
    const kept = this.#kept.get(id)
    return kept === undefined || kept.until <= now ? undefined : kept.note
  }

  #isFree(old: Note): boolean {
    if (old.phase === 'free') return true
    return (old.phase === 'asks' || (old.phase === 'runs' && old.again)) && this.#isGone(old)
  }

  #keep(note: Note, now: number): void {
    this.#kept.set(note.id, { note, until: now + note.keepMs })
    if (this.#kept.size <= NOTES_MAX) return
    this.#forget(now)
    if (this.#kept.size <= NOTES_MAX) return
    this.#kept.delete(this.#firstToExpire(note.id))
    if (!this.#hasBeenFull) this.#onFull()
    this.#hasBeenFull = true
  }

  /** Of what is over, if anything is. */
  #firstToExpire(but: string): string {
    let first = but
    let earliest = Number.POSITIVE_INFINITY
    for (const [id, { note, until }] of this.#kept) {
      const rank = note.phase === 'ended' || note.phase === 'free' ? until : until + 2 * KEEP_MS_MAX
      if (id === but || rank >= earliest) continue
      first = id
      earliest = rank
    }
    return first
  }

  #forget(now: number): void {
    for (const [id, { until }] of this.#kept) if (until <= now) this.#kept.delete(id)
  }
}

export function isSame(a: Note, b: Note): boolean {
  return a.node === b.node && a.boot === b.boot && a.run === b.run
}

function isFurther(a: Note, b: Note): boolean {
  return PHASES.indexOf(a.phase) > PHASES.indexOf(b.phase)
}

/** For what other nodes send. */
export function isNote(value: unknown): value is Note {
  if (typeof value !== 'object' || value === null) return false
  const { id, node, boot, run, phase, step, again, keepMs, at } = value as Partial<Record<keyof Note, unknown>>
  return (
    typeof id === 'string' &&
    id.length <= ID_LENGTH_MAX + KEPT_PREFIX.length &&
    [node, boot].every((text) => typeof text === 'string' && text.length <= ID_LENGTH_MAX) &&
    typeof run === 'number' &&
    typeof step === 'number' &&
    PHASES.includes(phase as Note['phase']) &&
    typeof again === 'boolean' &&
    typeof keepMs === 'number' &&
    keepMs >= 0 &&
    keepMs <= KEEP_MS_MAX &&
    (at === undefined || Number.isFinite(at))
  )
}
