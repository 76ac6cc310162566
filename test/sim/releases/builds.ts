/** Bundles and imports the builds that the simulation compares. */
import { randomUUID } from 'node:crypto'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { bundleRelease, bundleWorkingTree, nameOf, releasesSince } from '../../../harness/releases.js'
import type * as main from '../../../src/index.js'
import type * as testing from '../../../src/testing/index.js'
import { addTestClients } from './test-clients.js'

/** The exports of a build. They have today's types, but the programs may use only what 1.0.0 offers. */
export type Shoal = typeof main & typeof testing

export interface Build {
  readonly name: string
  readonly shoal: Shoal
}

/** Version 1.0.0 and every later release. */
export const DEFAULT_RELEASES: readonly string[] = releasesSince('1.0.0')

const ENTRY_POINTS = ['src', 'src/testing']
/** Vitest imports files below `node_modules` without transforming them. */
const IMPORT_FOLDER = resolve(import.meta.dirname, '../../../node_modules/.cache/releases')

/** Imports the build of a version or commit. Without an argument, imports the working tree. */
export async function importBuild(revision?: string): Promise<Build> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-build-'))
  try {
    const bundling =
      revision === undefined
        ? bundleWorkingTree(ENTRY_POINTS, folder)
        : bundleRelease(revision, ENTRY_POINTS, folder, addTestClients)
    const name = revision === undefined ? 'the working tree' : nameOf(revision)
    return { name, shoal: await importBundle(await bundling) }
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
