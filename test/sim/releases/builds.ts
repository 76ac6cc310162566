/** Bundles and imports the builds that the simulation compares. */
import { randomUUID } from 'node:crypto'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { optionsFor } from '../../../harness/release-options.js'
import { bundleRelease, bundleWorkingTree, nameOf } from '../../../harness/releases.js'
import type * as main from '../../../src/index.js'
import type * as testing from '../../../src/testing/index.js'

/** The exports of a build. They have today's types, but the programs may use only what the latest release offers. */
export type Shoal = typeof main & typeof testing

export interface Build {
  readonly name: string
  readonly shoal: Shoal
}

const ENTRY_POINTS = ['src', 'src/testing']
/** Vitest imports files below `node_modules` without transforming them. */
const IMPORT_FOLDER = resolve(import.meta.dirname, '../../../node_modules/.cache/releases')

/**
 * Imports the build of a version or commit, whose test networks get the options that make it comparable with the
 * working tree. Without an argument, imports the working tree.
 */
export async function importBuild(revision?: string): Promise<Build> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-build-'))
  try {
    if (revision === undefined)
      return { name: 'the working tree', shoal: await importBundle(await bundleWorkingTree(ENTRY_POINTS, folder)) }
    const shoal = await importBundle(await bundleRelease(revision, ENTRY_POINTS, folder))
    const common = optionsFor(revision)
    const createTestNetwork: Shoal['createTestNetwork'] = (options) =>
      shoal.createTestNetwork({ ...common, ...options })
    return { name: nameOf(revision), shoal: { ...shoal, createTestNetwork } }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Imports a bundle from a temporary folder. */
export async function importBundle(bundle: string): Promise<Shoal> {
  const file = join(IMPORT_FOLDER, `${randomUUID()}.mjs`)
  try {
    await cp(bundle, file)
    return await import(pathToFileURL(file).href)
  } finally {
    await rm(file, { force: true })
  }
}
