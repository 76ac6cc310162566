/** Bundles the working tree with small changes to its source, and imports the result. */
import { randomUUID } from 'node:crypto'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { bundleWorkingTree } from '../../../harness/releases.ts'
import type * as main from '../../../src/index.ts'
import type * as keyed from '../../../src/keyed/index.ts'
import type * as testing from '../../../src/testing/index.ts'

export type Shoal = typeof main & typeof keyed & typeof testing

/** Replaces a piece of code in a file, whose path is relative to `src`. */
export interface SourceEdit {
  readonly file: string
  readonly from: string
  readonly to: string
}

/** Vitest imports files below `node_modules` without transforming them. */
const IMPORT_FOLDER = resolve(import.meta.dirname, '../../../node_modules/.cache/durable')

/** Rejects if the source no longer has the code of an edit. */
export async function importEditedBuild(edits: readonly SourceEdit[]): Promise<Shoal> {
  async function edit(source: string): Promise<void> {
    for (const { file, from, to } of edits) {
      const parts = (await readFile(join(source, file), 'utf8')).split(from)
      if (parts.length !== 2) throw new Error(`this simulation edits src/${file}, which must contain once: ${from}`)
      await writeFile(join(source, file), parts.join(to))
    }
  }
  const folder = await mkdtemp(join(tmpdir(), 'shoal-build-'))
  const file = join(IMPORT_FOLDER, `${randomUUID()}.mjs`)
  try {
    await cp(await bundleWorkingTree(['src', 'src/keyed', 'src/testing'], folder, edit), file)
    return await import(pathToFileURL(file).href)
  } finally {
    await rm(folder, { recursive: true, force: true })
    await rm(file, { force: true })
  }
}
