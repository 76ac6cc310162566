/** Extracts the manual and the examples of a release from the git history, and applies the upgrade steps to them. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { commitOf } from '../../../harness/releases.ts'

interface Edit {
  /** The upgrade step in `CHANGELOG.md` that asks for this edit. */
  readonly step: string
  /** A page or an example of the release. */
  readonly file: string
  readonly from: string
  readonly to: string
}

/** The release whose programs `docs/stability.md` promises to keep working. */
export const RELEASE = '2.0.0'
/** All changes that the programs need. An edit without an upgrade step would hide a break. */
const EDITS: readonly Edit[] = [
  {
    step: 'give your two functions types of your own',
    file: 'docs/reference/keyed-state.md',
    from: "import type { KeyedLoadSaveOptions } from 'shoal/keyed'",
    to: `type Stored<State> = { state: State; version: number }
      type KeyedLoadSaveOptions<State> = {
        load(id: string): Promise<Stored<State> | undefined>
        save(id: string, next: Stored<State>, previous: Stored<State> | undefined): Promise<number | null>
      }`,
  },
]

/** The examples and the globals of the guides import these entry points by relative paths into `src`. */
const ENTRY_POINTS = {
  src: 'shoal',
  'src/http': 'shoal/http',
  'src/keyed': 'shoal/keyed',
  'src/nestjs': 'shoal/nestjs',
  'src/testing': 'shoal/testing',
}
/**
 * The released shop runs with the packages of today's shop, so it needs today's setup of the OpenTelemetry SDK. That file
 * does not import shoal, so replacing it hides no break.
 */
const TELEMETRY = 'examples/shop/src/telemetry.ts'
const ROOT = resolve(import.meta.dirname, '../../..')
const run = promisify(execFile)

export async function extractFiles(folder: string, paths: readonly string[]): Promise<void> {
  await run('git', ['archive', '--output', join(folder, 'release.tar'), commitOf(RELEASE), ...paths], { cwd: ROOT })
  await run('tar', ['-xf', 'release.tar'], { cwd: folder })
}

/** Turns the folder into a project whose programs use the package that is installed there as `shoal`. */
export async function extractPrograms(folder: string): Promise<void> {
  await extractFiles(folder, ['docs', 'examples', 'README.md', 'test/support/guide-globals.ts'])
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  await cp(join(ROOT, TELEMETRY), join(folder, TELEMETRY))
  for (const [path, name] of Object.entries(ENTRY_POINTS)) {
    await mkdir(join(folder, path), { recursive: true })
    await writeFile(join(folder, path, 'index.ts'), `export * from '${name}'\n`)
  }
}

export async function applyUpgradeSteps(folder: string): Promise<void> {
  for (const edit of EDITS) await applyEdit(folder, edit)
}

async function applyEdit(folder: string, { step, file, from, to }: Edit): Promise<void> {
  const text = readFileSync(join(folder, file), 'utf8')
  if (!readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').includes(step)) throw new Error(`no upgrade step says: ${step}`)
  if (!text.includes(from)) throw new Error(`${file} does not contain: ${from}`)
  await writeFile(join(folder, file), text.replaceAll(from, to))
}
