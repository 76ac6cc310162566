/**
 * The database of the soak's keyed state, in a folder that all processes share. Each key has a folder with one file for
 * each version. It needs no lock, so a frozen or killed process cannot block the others.
 */
import { existsSync, linkSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Stored } from '../../src/keyed/index.js'

/** The state of a key: the IDs of its updates, in the order in which they were applied. */
export type Updates = readonly string[]

export class Database {
  readonly #rows: string
  readonly #draft: string

  constructor(folder: string) {
    this.#rows = join(folder, 'rows')
    this.#draft = join(folder, `draft-${process.pid}`)
    mkdirSync(this.#rows, { recursive: true })
    // A killed process with the same PID can have left a draft that is linked to a row.
    rmSync(this.#draft, { force: true })
  }

  load(key: string): Stored<Updates> | undefined {
    const folder = join(this.#rows, key)
    const version = existsSync(folder) ? readdirSync(folder).length : 0
    if (version === 0) return undefined
    return { version, state: JSON.parse(readFileSync(join(folder, String(version)), 'utf8')) }
  }

  /** Returns false if the version exists. Creating a hard link is atomic, so only one writer of a version succeeds. */
  save(key: string, { state, version }: Stored<Updates>): boolean {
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

  /** Returns the IDs in the latest state of every key. */
  savedUpdates(): string[] {
    return readdirSync(this.#rows).flatMap((key) => this.load(key)?.state ?? [])
  }
}
