/** The programs of the manual of 1.8.1 compile and run with the built package, once they follow the upgrade steps. */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { commitOf, isInHistory } from '../../harness/releases.js'
import { type CodeBlock, codeBlocks } from '../support/docs/code-blocks.js'
import { BuiltPackage } from '../support/package/built-package.js'

interface Edit {
  /** The upgrade step in `CHANGELOG.md` that asks for this edit. */
  readonly step: string
  /** A page or an example of the release. */
  readonly file: string
  readonly from: string
  readonly to: string
}

const RELEASE = '1.8.1'
/** All changes that the programs need. An edit without an upgrade step would hide a break. */
const EDITS: readonly Edit[] = [
  ...['a', 'b', 'node'].map((node) => ({
    step: "Pass `{ name: 'default' }`",
    file: 'docs/guide/socket-io.md',
    from: `createAdapter(${node})`,
    to: `createAdapter(${node}, { name: 'default' })`,
  })),
]

const ROOT = resolve(import.meta.dirname, '../..')
const COMPILER = join(ROOT, 'node_modules/tsc/bin/tsc')
const COMPILER_OPTIONS = {
  target: 'ES2023',
  lib: ['ES2023', 'ES2024.String', 'ESNext.Disposable'],
  module: 'NodeNext',
  types: ['node'],
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  experimentalDecorators: true,
  skipLibCheck: true,
  noEmit: true,
}
/** The examples and the globals of the guides import these entry points by relative paths into `src`. */
const ENTRY_POINTS = {
  src: 'shoal',
  'src/http': 'shoal/http',
  'src/keyed': 'shoal/keyed',
  'src/nestjs': 'shoal/nestjs',
  'src/testing': 'shoal/testing',
}
/** This example is a project with its own dependencies and compiler options. */
const SHOP = 'examples/shop'
/** The guide to databases imports ORMs that the root package does not install. */
const DATABASE_LIBRARIES = join(ROOT, 'test/databases/node_modules')
const run = promisify(execFile)

function fileOf({ at }: CodeBlock): string {
  return `${at.replace(/\W/g, '-')}.mts`
}

/** Extracts the manual and the examples into a project, applies the edits, and writes each code block to a file. */
async function extract(folder: string): Promise<CodeBlock[]> {
  const paths = ['docs', 'examples', 'README.md', 'test/support/guide-globals.ts']
  await mkdir(folder)
  await run('git', ['archive', '--output', join(folder, 'release.tar'), commitOf(RELEASE), ...paths], { cwd: ROOT })
  await run('tar', ['-xf', 'release.tar'], { cwd: folder })
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  const config = { compilerOptions: COMPILER_OPTIONS, include: ['*.mts', 'examples', 'test'], exclude: [SHOP] }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))
  for (const [path, name] of Object.entries(ENTRY_POINTS)) {
    await mkdir(join(folder, path), { recursive: true })
    await writeFile(join(folder, path, 'index.ts'), `export * from '${name}'\n`)
  }
  for (const edit of EDITS) await applyEdit(folder, edit)

  const docs = readdirSync(join(folder, 'docs'), { recursive: true, encoding: 'utf8' }).map((path) => `docs/${path}`)
  const pages = ['README.md', ...docs.filter((path) => path.endsWith('.md')).sort()]
  const blocks = pages.flatMap((page) => codeBlocks(page, readFileSync(join(folder, page), 'utf8')))
  for (const block of blocks) await writeFile(join(folder, fileOf(block)), `${block.code}\nexport {}\n`)
  return blocks
}

async function applyEdit(folder: string, { step, file, from, to }: Edit): Promise<void> {
  const text = readFileSync(join(folder, file), 'utf8')
  if (!readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').includes(step)) throw new Error(`no upgrade step says: ${step}`)
  if (!text.includes(from)) throw new Error(`${file} does not contain: ${from}`)
  await writeFile(join(folder, file), text.replaceAll(from, to))
}

describe.skipIf(!isInHistory(RELEASE))(`the manual of ${RELEASE} with the built package`, () => {
  let built: BuiltPackage
  let cwd: string
  let blocks: CodeBlock[]

  beforeAll(async () => {
    built = await BuiltPackage.make()
    for (const name of existsSync(DATABASE_LIBRARIES) ? readdirSync(DATABASE_LIBRARIES) : [])
      await symlink(join(DATABASE_LIBRARIES, name), join(built.folder, 'node_modules', name))
    cwd = join(built.folder, 'manual')
    blocks = await extract(cwd)
  })
  afterAll(() => built.remove())

  it('compiles its code blocks and its examples', async ({ skip }) => {
    skip(!existsSync(DATABASE_LIBRARIES), 'needs `npm ci --prefix test/databases --include=dev`')
    await writeFile(join(cwd, 'wrong.mts'), "import { createNode } from 'shoal'\ncreateNode({ clutter: 'shop' })")
    const { stdout } = await run(process.execPath, [COMPILER, '--pretty', 'false'], { cwd }).catch((error) => error)
    expect(stdout.trim().split('\n')).toEqual([expect.stringMatching(/^wrong\.mts.*'clutter' does not exist/)])
    expect(blocks.length).toBeGreaterThan(15)
  })

  it.skipIf(!existsSync(join(ROOT, SHOP, 'node_modules')))('compiles its shop', async () => {
    const shop = join(cwd, SHOP)
    await symlink(join(ROOT, SHOP, 'node_modules'), join(shop, 'node_modules'), 'junction')
    expect(await run(process.execPath, [COMPILER, '--noEmit'], { cwd: shop })).toMatchObject({ stdout: '' })
  })

  it('runs its programs', async () => {
    const programs = blocks.filter(({ runs }) => runs)
    expect(programs.length).toBeGreaterThan(3)
    const steps = programs.map((block) => `console.log('${block.at}')\nawait import('./${fileOf(block)}')\n`)
    await writeFile(join(cwd, 'all.mjs'), `${steps.join('')}console.log('done')\n`)
    const args = ['--import', import.meta.resolve('tsx'), 'all.mjs']
    const { stdout } = await run(process.execPath, args, { cwd, timeout: 120_000, killSignal: 'SIGKILL' })
    expect(stdout).toMatch(/^done$/m)
  })
})
