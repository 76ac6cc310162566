/** The released versions of shoal, built from the git history of this repository. */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { build } from 'tsup'
import type * as http from '../../src/http/index.js'
import type * as current from '../../src/index.js'
import type * as nestjs from '../../src/nestjs/index.js'
import type * as once from '../../src/once/index.js'
import type * as socketIo from '../../src/socket-io/index.js'

/** The exports of one version. They have today's types, so a test must use only what that version offers. */
export type Shoal = Pick<typeof current, 'createNode' | 'defineService' | 'method'>

export type ShoalWithAddOns = Shoal & typeof once & typeof socketIo

export interface Release {
  readonly commit: string
  readonly hasEvents: boolean
  /** Whether `shoal.node` has the method `inspect`, through which a client reads large metadata. */
  readonly servesInspect?: boolean
  /** Whether its `OVERLOADED` errors have the field `limit`. */
  readonly knowsLimits?: boolean
  readonly hasWeights?: boolean
  readonly reportsTraffic?: boolean
}

export const RELEASES: readonly Release[] = [
  { commit: '854cc6f', hasEvents: false },
  { commit: '86b4625', hasEvents: true },
  { commit: '229a40d', hasEvents: true, servesInspect: true },
  { commit: '633f2f7', hasEvents: true, servesInspect: true, knowsLimits: true },
  {
    commit: '40c64d2',
    hasEvents: true,
    servesInspect: true,
    knowsLimits: true,
    hasWeights: true,
    reportsTraffic: true,
  },
  {
    commit: '407c30c4',
    hasEvents: true,
    servesInspect: true,
    knowsLimits: true,
    hasWeights: true,
    reportsTraffic: true,
  },
]

const ROOT = resolve(import.meta.dirname, '../..')
/** Vitest imports files below `node_modules` without transforming them. `npm ci` empties this cache. */
const CACHE = join(ROOT, 'node_modules/.cache/releases')
const run = promisify(execFile)

/** False in a shallow clone, in a source archive, and on a machine without git. */
export function isInHistory(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commit}:src/index.ts`], { cwd: ROOT }).status === 0
}

/** Bundles the main entry point of a commit and imports it. The bundle uses the dependencies that are installed today. */
export function importRelease(commit: string): Promise<Shoal> {
  return importEntryPoints(commit, ['src'])
}

/** Like `importRelease`, with `shoal/once` and `shoal/socket.io` in the same bundle. */
export function importReleaseWithAddOns(commit: string): Promise<ShoalWithAddOns> {
  return importEntryPoints(commit, ['src', 'src/once', 'src/socket-io'])
}

/** Like `importRelease`, with `shoal/http` in the same bundle. */
export function importReleaseWithGateway(commit: string): Promise<Shoal & Pick<typeof http, 'createEdge'>> {
  return importEntryPoints(commit, ['src', 'src/http'])
}

/** Like `importRelease`, with `shoal/nestjs` in the same bundle. The first release does not have that add-on. */
export function importReleaseWithNest(commit: string): Promise<Shoal & typeof nestjs> {
  return importEntryPoints(commit, ['src', 'src/nestjs'])
}

async function importEntryPoints<Exports>(commit: string, entryPoints: readonly string[]): Promise<Exports> {
  const file = join(CACHE, `${[commit, ...entryPoints].join('-').replaceAll('/', '-')}.mjs`)
  if (!existsSync(file)) await cacheRelease(commit, entryPoints, file)
  return import(pathToFileURL(file).href)
}

async function cacheRelease(commit: string, entryPoints: readonly string[], file: string): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-release-'))
  try {
    // The rename is atomic, so another worker never imports a partly written file.
    const partial = join(CACHE, basename(folder))
    await cp(await bundleRelease(commit, entryPoints, folder), partial)
    await rename(partial, file)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Bundles entry points of a commit, such as `src/http`, in an empty folder, and returns the path of the bundle. */
export async function bundleRelease(commit: string, entryPoints: readonly string[], folder: string): Promise<string> {
  await run('git', ['archive', '--output', join(folder, 'src.tar'), commit, 'src'], { cwd: ROOT })
  await run('tar', ['-xf', 'src.tar'], { cwd: folder })
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  await writeFile(join(folder, 'all.ts'), entryPoints.map((path) => `export * from './${path}/index.js'\n`).join(''))
  await build({
    config: false,
    entry: { shoal: join(folder, 'all.ts') },
    outDir: folder,
    format: ['esm'],
    outExtension: () => ({ js: '.mjs' }),
    target: 'node20',
    splitting: false,
    silent: true,
  })
  return join(folder, 'shoal.mjs')
}
