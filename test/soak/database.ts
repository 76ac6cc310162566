/**
 * The database of the soak's keyed state, in a folder that all processes share. Each key has a folder with one file for
 * each version. It needs no lock, so a frozen or killed process cannot block the others.
 */
import { existsSync, linkSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Random } from '../../src/base/random.ts'

/** The state of a key: the IDs of its updates, in the order in which they were applied. */
export type Updates = readonly string[]

interface Stored<State> {
  readonly state: State
  readonly version: number
}

export class Database<State = Updates> {
  readonly #rows: string
  readonly #draft: string

  constructor(folder: string, table = 'accounts') {
    this.#rows = join(folder, table)
    this.#draft = join(folder, `draft-${process.pid}`)
    mkdirSync(this.#rows, { recursive: true })
    // A killed process with the same PID can have left a draft that is linked to a row.
    rmSync(this.#draft, { force: true })
  }

  load(key: string): Stored<State> | undefined {
    const folder = join(this.#rows, key)
    const version = existsSync(folder) ? readdirSync(folder).length : 0
    return version === 0 ? undefined : { version, state: this.#read(key, version) }
  }

  /** Returns the states of a key that follow the version `after`, oldest first. */
  history(key: string, after = 0): State[] {
    const states: State[] = []
    for (let version = after + 1; existsSync(join(this.#rows, key, String(version))); version++) {
      states.push(this.#read(key, version))
    }
    return states
  }

  /** Returns false if the version exists. Creating a hard link is atomic, so only one writer of a version succeeds. */
  save(key: string, { state, version }: Stored<State>): boolean {
    mkdirSync(join(this.#rows, key), { recursive: true })
    writeFileSync(this.#draft, JSON.stringify(state))
    try {
      linkSync(this.#draft, join(this.#rows, key, String(version)))
      return true
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
      throw error
    } finally {
      rmSync(this.#draft)
    }
  }

  /** Returns the latest state of every key. */
  latestStates(): State[] {
    return readdirSync(this.#rows)
      .map((key) => this.load(key))
      .flatMap((row) => (row === undefined ? [] : [row.state]))
  }

  #read(key: string, version: number): State {
    return JSON.parse(readFileSync(join(this.#rows, key, String(version)), 'utf8'))
  }
}

/** Runs a query that can be delayed or lost on its way to the database. So can its result. */
export async function unreliably<Result>(random: Random, query: () => Result | PromiseLike<Result>): Promise<Result> {
  async function transmit(): Promise<void> {
    await sleep(random() * (random() < 0.05 ? 500 : 20))
    if (random() < 0.005) throw new Error('the query failed on purpose')
  }
  await transmit()
  const result = await query()
  await transmit()
  return result
}
