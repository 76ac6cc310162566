/** Lists the releases, and bundles a release, a commit or the working tree. */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'tsup'

export interface Release {
  /** The version. A build before 1.0.0 is named after its commit. */
  readonly name: string
  readonly commit: string
}

/** The latest release comes last. */
export const RELEASES: readonly Release[] = [
  { name: '854cc6f', commit: '854cc6f' },
  { name: '86b4625', commit: '86b4625' },
  { name: '229a40d', commit: '229a40d' },
  { name: '633f2f7', commit: '633f2f7' },
  { name: '40c64d2', commit: '40c64d2' },
  { name: '1.0.0', commit: '407c30c4' },
  { name: '1.1.0', commit: '4a6340b4' },
  { name: '1.2.0', commit: 'd7e65e9c' },
  { name: '1.3.0', commit: 'eac830d0' },
  { name: '1.4.0', commit: 'b76f62b4' },
  { name: '1.5.0', commit: 'aafd9a10' },
  { name: '1.6.0', commit: 'bb23fa40' },
  { name: '1.7.0', commit: 'f648d631' },
  { name: '1.8.0', commit: '2c123342' },
  { name: '1.8.1', commit: '9d92c813' },
  { name: '2.0.0', commit: 'a5a3768d' },
]

export const LATEST_RELEASE: string = RELEASES.at(-1)?.name ?? ''

/** Returns the names of the release `first` and of all later releases. */
export function releasesSince(first: string): string[] {
  const names = RELEASES.map(({ name }) => name)
  if (!names.includes(first)) throw new Error(`${first} is not a release. The releases are ${names.join(', ')}.`)
  return names.slice(names.indexOf(first))
}

/** The releases that can share a cluster with this version. Stored data must open from all of `RELEASES`. */
export const WIRE_RELEASES: readonly string[] = releasesSince('2.0.0')

const ROOT = resolve(import.meta.dirname, '..')
const run = promisify(execFile)

/** Returns the commit of a released version. Any other git revision is returned unchanged. */
export function commitOf(revision: string): string {
  return RELEASES.find(({ name }) => name === revision)?.commit ?? revision
}

/** Returns the name of the release with this commit. Any other git revision is returned unchanged. */
export function nameOf(revision: string): string {
  if (!/^[0-9a-f]{7,40}$/.test(revision)) return revision
  return RELEASES.find(({ commit }) => revision.startsWith(commit) || commit.startsWith(revision))?.name ?? revision
}

/** False in a shallow clone, in a source archive, and on a machine without git. */
export function isInHistory(revision: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commitOf(revision)}:src/index.ts`], { cwd: ROOT }).status === 0
}

/** Returns the dependencies in the `package.json` of a version or commit, each with its version or range. */
export async function dependenciesOf(revision: string): Promise<Record<string, string>> {
  const { stdout } = await run('git', ['show', `${commitOf(revision)}:package.json`], { cwd: ROOT })
  return JSON.parse(stdout).dependencies
}

/**
 * Gives the extracted source of a version or commit the exact versions of the packages that it pins, and returns their
 * names. Such a version is installed under an alias such as `msgpack-3.1.3`. All other packages are those of today.
 */
export async function linkPinnedPackages(revision: string, sourceFolder: string): Promise<string[]> {
  const linked: string[] = []
  for (const [name, version] of Object.entries(await dependenciesOf(revision))) {
    const alias = join(ROOT, 'node_modules', `${basename(name)}-${version}`)
    if (!existsSync(alias)) continue
    const link = join(sourceFolder, 'node_modules', name)
    await mkdir(dirname(link), { recursive: true })
    await symlink(alias, link, 'junction')
    linked.push(name)
  }
  return linked
}

/** Changes the files in a copy of `src` before they are bundled. */
export type EditSource = (sourceFolder: string) => Promise<void>

/** Bundles entry points of a version or commit, such as `src/http`, in an empty folder, and returns the path of the bundle. */
export async function bundleRelease(
  revision: string,
  entryPoints: readonly string[],
  folder: string,
  editSource?: EditSource,
): Promise<string> {
  await run('git', ['archive', '--output', join(folder, 'src.tar'), commitOf(revision), 'src'], { cwd: ROOT })
  await run('tar', ['-xf', 'src.tar'], { cwd: folder })
  await editSource?.(join(folder, 'src'))
  return bundleSource(entryPoints, folder, await linkPinnedPackages(revision, join(folder, 'src')))
}

/** Like `bundleRelease`, for the source in the working tree, including changes that are not committed. */
export async function bundleWorkingTree(
  entryPoints: readonly string[],
  folder: string,
  editSource?: EditSource,
): Promise<string> {
  await cp(join(ROOT, 'src'), join(folder, 'src'), { recursive: true })
  await editSource?.(join(folder, 'src'))
  return bundleSource(entryPoints, folder, [])
}

async function bundleSource(entryPoints: readonly string[], folder: string, pinned: string[]): Promise<string> {
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const files = entryPoints.map((path) => (path.endsWith('.ts') ? path : `${path}/index.ts`))
  await writeFile(join(folder, 'all.ts'), files.map((file) => `export * from './${file}'\n`).join(''))
  await build({
    config: false,
    entry: { shoal: join(folder, 'all.ts') },
    outDir: folder,
    format: ['esm'],
    outExtension: () => ({ js: '.mjs' }),
    target: 'node26',
    // An import that stayed in the bundle would load today's version of the package.
    noExternal: pinned,
    splitting: false,
    silent: true,
  })
  return join(folder, 'shoal.mjs')
}
