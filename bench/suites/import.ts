/**
 * The `import` suite. It measures `import 'shoal'` plus `createNode` in fresh processes, for the working tree and for an
 * earlier release. Each version is built with its own build configuration, and the versions take turns.
 */

import { execFile } from 'node:child_process'
import { cp, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import type { Bench, Suite } from '../lib/suite.js'

const RELEASE = '229a40d'
const ROOT = resolve(import.meta.dirname, '../..')
const SOURCES = ['src', 'package.json', 'tsconfig.json', 'tsup.config.ts']
const STARTS_PER_REPEAT = 4

/** Selects the first configuration of a version, which builds the library as ES modules. */
const BUILD_CONFIG = "import configs from './tsup.config.js'\nexport default configs[0]\n"

/** The package imports itself by its name. The time that Node.js takes to boot is not counted. */
const PROGRAM = `const cpuBefore = process.cpuUsage()
const startedAt = process.hrtime.bigint()
const { createNode } = await import('shoal')
const node = await createNode({ cluster: 'import-bench', bind: '127.0.0.1:0' })
const elapsedMs = Number(process.hrtime.bigint() - startedAt) / 1e6
const { user, system } = process.cpuUsage(cpuBefore)
console.log(JSON.stringify({ cpuMs: (user + system) / 1e3, elapsedMs }))
await node.close()
`
const QUANTITIES = [
  { key: 'cpuMs', column: 'CPU time' },
  { key: 'elapsedMs', column: 'elapsed time' },
] as const

interface Cost {
  readonly cpuMs: number
  readonly elapsedMs: number
}

const run = promisify(execFile)

export const importSuite: Suite = {
  name: 'import',
  description: `import 'shoal' plus createNode in a fresh process, against commit ${RELEASE}`,
  plan: ({ repeats }) => ({ steps: 1 + repeats, seconds: 10 + 3 * repeats }),
  run: runImport,
}

async function runImport(bench: Bench): Promise<void> {
  bench.step('building both versions')
  const [current, released] = [bench.owner.createFolder(), bench.owner.createFolder()]
  await extractRelease(released)
  for (const path of SOURCES) await cp(join(ROOT, path), join(current, path), { recursive: true })
  await Promise.all([build(current), build(released)])
  for (let repeat = 0; repeat < bench.options.repeats; repeat++) {
    bench.step(`repeat ${repeat + 1}`)
    for (let start = 0; start < STARTS_PER_REPEAT; start++)
      record(bench, await measure(current), await measure(released))
  }
  bench.note('The time that Node.js takes to boot is not included. The target is a ratio of at most 0.6.')
}

async function extractRelease(folder: string): Promise<void> {
  const archive = join(folder, 'sources.tar')
  await run('git', ['archive', '--output', archive, RELEASE, ...SOURCES], { cwd: ROOT }).catch((cause: unknown) => {
    const fix = 'run this suite in a full git clone (git fetch --unshallow completes a shallow clone)'
    throw new Error(`cannot read commit ${RELEASE} from the git history: ${fix}`, { cause })
  })
  await run('tar', ['-xf', 'sources.tar'], { cwd: folder })
}

/** Builds the sources in the folder, with the dependencies that are installed today. */
async function build(folder: string): Promise<void> {
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
  await writeFile(join(folder, 'library.config.ts'), BUILD_CONFIG)
  await writeFile(join(folder, 'program.mjs'), PROGRAM)
  const tsup = join(ROOT, 'node_modules/tsup/dist/cli-default.js')
  await run(process.execPath, [tsup, '--config', 'library.config.ts'], { cwd: folder })
}

async function measure(folder: string): Promise<Cost> {
  const { stdout } = await run(process.execPath, ['program.mjs'], { cwd: folder })
  return JSON.parse(stdout) as Cost
}

function record(bench: Bench, current: Cost, released: Cost): void {
  for (const { key, column } of QUANTITIES) {
    const cell = { table: "import 'shoal' plus createNode", column, unit: 'ms', better: 'lower' } as const
    bench.record({ ...cell, row: 'this version', value: current[key] })
    bench.record({ ...cell, row: RELEASE, value: released[key] })
    const ratio = { table: `This version against ${RELEASE}`, unit: '×', value: current[key] / released[key] }
    bench.record({ ...cell, ...ratio, row: cell.table })
  }
}
