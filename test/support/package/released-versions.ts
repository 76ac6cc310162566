/** Imports the released versions of shoal, which are built from the git history of this repository. */
import { existsSync } from 'node:fs'
import { cp, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { bundleRelease, commitOf, type EditSource } from '../../../harness/releases.ts'
import type * as commandLine from '../../../src/cli/command-line.ts'
import type * as http from '../../../src/http/index.ts'
import type * as current from '../../../src/index.ts'
import type * as keyed from '../../../src/keyed/index.ts'
import type * as nestjs from '../../../src/nestjs/index.ts'
import type * as once from '../../../src/once/index.ts'
import type * as socketIo from '../../../src/socket-io/index.ts'

export {
  commitOf,
  isInHistory,
  LATEST_RELEASE,
  RELEASES,
  releasesSince,
  WIRE_RELEASES,
} from '../../../harness/releases.ts'

/** The exports of one version. They have today's types, so a test must use only what that version offers. */
export type Shoal = Pick<typeof current, 'createNode' | 'defineService' | 'method'>

export type ShoalWithAddOns = Shoal & typeof once & typeof socketIo

const ROOT = resolve(import.meta.dirname, '../../..')
/** Vitest imports files below `node_modules` without transforming them. `npm ci` empties this cache. */
const CACHE = join(ROOT, 'node_modules/.cache/releases')

/** Bundles the main entry point of a release and imports it. */
export function importRelease(release: string): Promise<Shoal> {
  return importEntryPoints(release, ['src'])
}

/** Like `importRelease`, with `shoal/once` and `shoal/socket.io` in the same bundle. */
export function importReleaseWithAddOns(release: string): Promise<ShoalWithAddOns> {
  return importEntryPoints(release, ['src', 'src/once', 'src/socket-io'])
}

/** Like `importRelease`, with `shoal/http` in the same bundle. */
export function importReleaseWithGateway(release: string): Promise<Shoal & Pick<typeof http, 'createGateway'>> {
  return importEntryPoints(release, ['src', 'src/http'])
}

/** Like `importRelease`, with `shoal/nestjs` in the same bundle. */
export function importReleaseWithNest(release: string): Promise<Shoal & typeof nestjs> {
  return importEntryPoints(release, ['src', 'src/nestjs'])
}

/** Like `importRelease`, with `shoal/keyed` in the same bundle. That add-on exists since 1.6.0. */
export function importReleaseWithKeyed(release: string): Promise<Shoal & Pick<typeof keyed, 'keyedState'>> {
  return importEntryPoints(release, ['src', 'src/keyed'])
}

/** Imports the CLI of a release. It lacks the command `ui`, whose page needs a plugin of the real build. */
export function importReleasedCli(release: string): Promise<Pick<typeof commandLine, 'runCommand'>> {
  const edit: EditSource = async (source) => {
    await writeFile(join(source, 'cli/commands/ui.ts'), 'export {}\n')
    // dotenv is CommonJS, so it cannot be bundled into an ES module. The bundler leaves this form of import alone.
    const envFile = join(source, 'cli/env-file.ts')
    const code = await readFile(envFile, 'utf8')
    await writeFile(envFile, code.replace(/import (\{.*\}) from 'dotenv'/, "const $1 = await import(String('dotenv'))"))
  }
  return importEntryPoints(release, ['src/cli/command-line.ts'], edit)
}

async function importEntryPoints<Exports>(
  release: string,
  entryPoints: readonly string[],
  edit?: EditSource,
): Promise<Exports> {
  const file = join(CACHE, `${[commitOf(release), ...entryPoints].join('-').replaceAll('/', '-')}.mjs`)
  if (!existsSync(file)) await cacheRelease(release, entryPoints, file, edit)
  return import(pathToFileURL(file).href)
}

async function cacheRelease(
  release: string,
  entryPoints: readonly string[],
  file: string,
  edit: EditSource | undefined,
): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-release-'))
  try {
    // The rename is atomic, so another worker never imports a partly written file.
    const partial = join(CACHE, basename(folder))
    await cp(await bundleRelease(release, entryPoints, folder, edit), partial)
    await rename(partial, file)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}
