/** Bundles and imports the builds that the simulation compares. */
import { randomUUID } from 'node:crypto'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { bundleRelease, bundleWorkingTree, type EditSource, nameOf } from '../../../harness/releases.ts'
import type * as main from '../../../src/index.ts'
import type * as testing from '../../../src/testing/index.ts'

/** The exports of a build. They have today's types, but the programs may use only what the latest release offers. */
export type Shoal = typeof main & typeof testing

export interface Build {
  readonly name: string
  readonly shoal: Shoal
}

/** Replaces a piece of code in a file, whose path is relative to `src`. */
export interface PlantedFault {
  readonly file: string
  readonly from: string
  readonly to: string
}

const ENTRY_POINTS = ['src', 'src/testing']
/** Vitest imports files below `node_modules` without transforming them. */
const IMPORT_FOLDER = resolve(import.meta.dirname, '../../../node_modules/.cache/releases')

/** Imports the build of a version or commit. Without an argument, imports the working tree. */
export function importBuild(revision?: string): Promise<Build> {
  if (revision === undefined) return importAs('the working tree', (folder) => bundleWorkingTree(ENTRY_POINTS, folder))
  return importAs(nameOf(revision), (folder) => bundleRelease(revision, ENTRY_POINTS, folder))
}

/** Imports the working tree with a planted fault, so that a test can show that a checker finds it. */
export function importFaultyBuild({ file, from, to }: PlantedFault): Promise<Build> {
  const plant: EditSource = async (source) => {
    const parts = (await readFile(join(source, file), 'utf8')).split(from)
    if (parts.length !== 2) throw new Error(`to plant a fault, src/${file} must contain this code once: ${from}`)
    await writeFile(join(source, file), parts.join(to))
  }
  return importAs('a faulty build', (folder) => bundleWorkingTree(ENTRY_POINTS, folder, plant))
}

async function importAs(name: string, bundle: (folder: string) => Promise<string>): Promise<Build> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-build-'))
  try {
    return { name, shoal: await importBundle(await bundle(folder)) }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Imports a bundle from a temporary folder. */
async function importBundle(bundle: string): Promise<Shoal> {
  const file = join(IMPORT_FOLDER, `${randomUUID()}.mjs`)
  try {
    await cp(bundle, file)
    return await import(pathToFileURL(file).href)
  } finally {
    await rm(file, { force: true })
  }
}
