/** Builds `dist` with the build configuration of a commit or the working tree. */
import { execFile } from 'node:child_process'
import { cp, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { linkPinnedPackages } from '../../harness/releases.ts'

/** The path of the main entry point, for each way to load it. */
export type Build = Readonly<Record<'import' | 'require', string>>

const ROOT = resolve(import.meta.dirname, '../..')
const INPUTS = ['src', 'scripts', 'package.json', 'tsconfig.json', 'tsup.config.ts']
/** Leaves out the type declarations and the CLI, which no measurement loads. */
const LIBRARY_CONFIG = `
import config from './tsup.config.ts'
const builds = [config].flat().filter(({ entry, dts }) => entry.index && !dts?.only)
export default builds.map((options) => ({ ...options, dts: false }))
`
const run = promisify(execFile)

/** `folder` must be empty. */
export async function buildCommit(commit: string, folder: string): Promise<Build> {
  await run('git', ['archive', '--output', join(folder, 'inputs.tar'), commit, ...INPUTS], { cwd: ROOT })
  await run('tar', ['-xf', 'inputs.tar'], { cwd: folder })
  await linkPinnedPackages(commit, join(folder, 'src'))
  return build(folder)
}

/** Includes changes that are not committed, and leaves the working tree's own `dist` alone. */
export async function buildWorkingTree(folder: string): Promise<Build> {
  for (const input of INPUTS) await cp(join(ROOT, input), join(folder, input), { recursive: true })
  return build(folder)
}

async function build(folder: string): Promise<Build> {
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  await writeFile(join(folder, 'library.config.ts'), LIBRARY_CONFIG)
  const tsup = join(ROOT, 'node_modules/tsup/dist/cli-default.js')
  await run(process.execPath, [tsup, '--config', 'library.config.ts'], { cwd: folder })
  return { import: join(folder, 'dist/index.js'), require: join(folder, 'dist/index.cjs') }
}
