/** The code in the pages for users: all of it compiles against the public types, and what is marked `ts run` runs. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'
import { afterAll, describe, expect, it } from 'vitest'
import { type CodeBlock, codeBlocks, manualPages } from '../support/docs/code-blocks.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
/** `DOCS_PAGES=events,streams` checks only the pages whose path contains one of these words. */
const WANTED = process.env['DOCS_PAGES']?.split(',')
/** This page imports ORMs that the root package does not install, so `test/databases` compiles and runs its code. */
const DATABASE_GUIDE = 'docs/guide/databases.md'
const PAGES = manualPages()
  .filter((page) => page !== DATABASE_GUIDE)
  .filter((page) => WANTED?.some((word) => page.includes(word)) ?? true)
/** The entry points of the package, as its `exports` name them. */
const ENTRY_POINTS = {
  shoal: 'src/index.ts',
  'shoal/http': 'src/http/index.ts',
  'shoal/nestjs': 'src/nestjs/index.ts',
  'shoal/once': 'src/once/index.ts',
  'shoal/keyed': 'src/keyed/index.ts',
  'shoal/socket.io': 'src/socket-io/index.ts',
  'shoal/swim': 'src/swim/index.ts',
  'shoal/testing': 'src/testing/index.ts',
}
const RUN_MS_MAX = 60_000

const blocks = PAGES.flatMap((page) => codeBlocks(page, readFileSync(`${ROOT}${page}`, 'utf8')))

/** One program for all blocks: each is a module of its own at the root of the repository. */
function problems(all: readonly CodeBlock[]): string[] {
  const { config } = ts.readConfigFile(`${ROOT}tsconfig.json`, ts.sys.readFile)
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [] }, ts.sys, ROOT)
  const paths = Object.fromEntries(Object.entries(ENTRY_POINTS).map(([name, file]) => [name, [`${ROOT}${file}`]]))
  const own = {
    ...options,
    paths,
    lib: [...(options.lib ?? []), 'lib.esnext.temporal.d.ts'],
    isolatedDeclarations: false,
    declaration: false,
    experimentalDecorators: true, // for NestJS
    noPropertyAccessFromIndexSignature: false,
  }
  const texts = new Map(all.map(({ code }, index) => [`${ROOT}block-${index}.ts`, `${code}\nexport {}\n`]))
  const host = ts.createCompilerHost(own)
  const { fileExists, readFile, getSourceFile } = host
  host.fileExists = (path) => texts.has(path) || fileExists(path)
  host.readFile = (path) => texts.get(path) ?? readFile(path)
  host.getSourceFile = (path, languageVersion, ...rest) => {
    const text = texts.get(path)
    return text === undefined
      ? getSourceFile(path, languageVersion, ...rest)
      : ts.createSourceFile(path, text, languageVersion)
  }
  const roots = [...texts.keys(), `${ROOT}test/support/guide-globals.ts`]
  const program = ts.createProgram(roots, own, host)
  return [...texts.keys()].flatMap((path, index) => {
    const source = program.getSourceFile(path)
    const found = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)]
    return found.map(({ start = 0, messageText }) => {
      const line = source?.getLineAndCharacterOfPosition(start).line ?? 0
      return `${all[index]?.at} +${line}: ${ts.flattenDiagnosticMessageText(messageText, '\n')}`
    })
  })
}

describe('the code of the pages', () => {
  it('compiles against the public types, and would not if it were wrong', { timeout: 120_000 }, () => {
    expect(blocks.length).toBeGreaterThan(WANTED === undefined ? 15 : 0)
    const wrong = "import { createNode } from 'shoal'\nawait createNode({ clutter: 'shop' })"
    expect(problems([...blocks, { at: 'here:1', code: wrong, runs: false }])).toEqual([
      expect.stringMatching(/^here:1 \+1: .*'clutter' does not exist/),
    ])
  })
})

describe('the programs of the pages', () => {
  let folder = ''
  afterAll(() => rm(folder, { recursive: true, force: true }))

  /** Where `shoal` is installed, the sources under the names of the package, and what Nest needs. */
  async function install(): Promise<void> {
    folder = await mkdtemp(join(tmpdir(), 'shoal-docs-'))
    const home = join(folder, 'node_modules/shoal')
    await mkdir(home, { recursive: true })
    const exports = Object.fromEntries(
      Object.entries(ENTRY_POINTS).map(([name, file]) => [name.replace('shoal', '.'), `./${file}`]),
    )
    await writeFile(join(home, 'package.json'), JSON.stringify({ name: 'shoal', type: 'module', exports }))
    await symlink(join(ROOT, 'src'), join(home, 'src'))
    for (const name of ['@nestjs', 'fastq', 'reflect-metadata', 'rxjs', 'socket.io', 'socket.io-client', 'zod'])
      await symlink(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name))
    await writeFile(join(folder, 'tsconfig.json'), '{ "compilerOptions": { "experimentalDecorators": true } }')
  }

  it('run to their end', { timeout: RUN_MS_MAX }, async () => {
    await install()
    const running = blocks.filter(({ runs }) => runs)
    if (WANTED === undefined) expect(running.length).toBeGreaterThan(3)
    for (const [index, { code }] of running.entries()) await writeFile(join(folder, `block-${index}.mts`), code)
    const all = running.map(({ at }, index) => `console.log('${at}')\nawait import('./block-${index}.mts')\n`)
    await writeFile(join(folder, 'all.mts'), `${all.join('')}console.log('done')\n`)
    const loader = import.meta.resolve('tsx')
    const child = spawn(process.execPath, ['--import', loader, 'all.mts'], { cwd: folder })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)))
    const limit = setTimeout(() => child.kill('SIGKILL'), RUN_MS_MAX - 1_000)
    const [code] = await once(child, 'exit')
    clearTimeout(limit)
    expect({ code, isDone: /^done$/m.test(output), output: code === 0 ? '' : output }).toEqual({
      code: 0,
      isDone: true,
      output: '',
    })
  })
})
