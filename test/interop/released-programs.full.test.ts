/** The programs of the released manual compile and run with the built package, once they follow the upgrade steps. */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { isInHistory } from '../../harness/releases.ts'
import { type CodeBlock, codeBlocks } from '../support/docs/code-blocks.ts'
import { BuiltPackage } from '../support/package/built-package.ts'
import { applyUpgradeSteps, extractPrograms, RELEASE } from '../support/package/released-programs.ts'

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
  await mkdir(folder)
  await extractPrograms(folder)
  await applyUpgradeSteps(folder)
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const config = { compilerOptions: COMPILER_OPTIONS, include: ['*.mts', 'examples', 'test'], exclude: [SHOP] }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))

  const docs = readdirSync(join(folder, 'docs'), { recursive: true, encoding: 'utf8' }).map((path) => `docs/${path}`)
  const pages = ['README.md', ...docs.filter((path) => path.endsWith('.md')).sort()]
  const blocks = pages.flatMap((page) => codeBlocks(page, readFileSync(join(folder, page), 'utf8')))
  for (const block of blocks) await writeFile(join(folder, fileOf(block)), `${block.code}\nexport {}\n`)
  return blocks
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
