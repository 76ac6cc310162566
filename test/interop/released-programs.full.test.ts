/** Programs that were written for a released version still compile and run with the built package. */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, rename, symlink, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import ts from 'typescript'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type CodeBlock, codeBlocks } from '../support/docs/code-blocks.js'
import { ApiComparison } from '../support/package/api-comparison.js'
import { BuiltPackage } from '../support/package/built-package.js'
import { commitOf, isInHistory, RELEASES, releasesSince } from '../support/package/released-versions.js'

const ROOT = resolve(import.meta.dirname, '../..')
const RELEASE_NAMES = RELEASES.map(({ name }) => name)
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
const ONLY_FOR_INFERENCE = ["shoal: Stream.'~types'.handlerItem is missing", "shoal: Stream.'~types'.item is missing"]
/** An implementation of `Directory` may still ignore the fourth argument. Only a caller must pass it. */
const DIRECTORY_TIME = [
  'shoal/rpc: Directory.candidates no longer accepts 3 arguments',
  'shoal/rpc: Directory.first no longer accepts 3 arguments',
]
const CALL_STATE = 'shoal/rpc: IncomingCall.state became read-only'
/** The differences that remain. The upgrade steps in `docs` list those that a program can notice. */
const KNOWN_DIFFERENCES: Readonly<Record<string, readonly string[]>> = {
  '854cc6f': [...DIRECTORY_TIME, ...ONLY_FOR_INFERENCE],
  '86b4625': [
    'shoal/membership: Effect.stays is missing',
    // This concerns only `unwatch` effects.
    'shoal/membership: Swim.drain()<>.id became optional',
    ...DIRECTORY_TIME,
    'shoal/rpc: Rpc(options).spans.served(trace).error is missing',
    'shoal/rpc: Rpc(options).spans.served(trace).result is missing',
    'shoal/rpc: Rpc(options).spans.served(trace).stream is missing',
    ...ONLY_FOR_INFERENCE,
  ],
  '229a40d': ['shoal/membership: untilBindable(machine).problemOf()<>.mayPass is missing', CALL_STATE],
  '633f2f7': [CALL_STATE],
}
/** This example is a project with its own dependencies and compiler options. */
const SHOP = 'examples/shop'
const WITH_SHOP = releasesSince('40c64d2')
/** The guide to databases imports ORMs that the root package does not install. */
const DATABASE_LIBRARIES = join(ROOT, 'test/databases/node_modules')
const run = promisify(execFile)

/** The entry points of a release, each with its path below `src` or `dist`, without an extension. */
function entryPointsOf(folder: string): { readonly name: string; readonly path: string }[] {
  const { exports } = JSON.parse(readFileSync(join(folder, 'released-package.json'), 'utf8'))
  return Object.entries<{ readonly import?: { readonly default: string } }>(exports).flatMap(([name, target]) =>
    target.import === undefined
      ? []
      : [{ name: name.replace('.', 'shoal'), path: target.import.default.replace(/^\.\/dist\/|\.js$/g, '') }],
  )
}

/** A module that has an `entry-point.ts` publishes that file, and its `index.ts` is internal. */
function sourceOf(index: string): string {
  const entryPoint = join(dirname(index), 'entry-point.ts')
  return existsSync(entryPoint) ? entryPoint : index
}

function blocksOf(folder: string): CodeBlock[] {
  const docs = readdirSync(join(folder, 'docs'), { recursive: true, encoding: 'utf8' }).map((path) => `docs/${path}`)
  // The code in the architecture page of the first release is a sketch.
  const pages = ['README.md', ...docs.filter((path) => path.endsWith('.md') && path !== 'docs/architecture.md').sort()]
  return pages.flatMap((page) => codeBlocks(page, readFileSync(join(folder, page), 'utf8')))
}

function fileOf({ at }: CodeBlock): string {
  return `${at.replace(/\W/g, '-')}.mts`
}

/**
 * Extracts a release into a project that has the built package installed. Its source moves to `released-src`, and `src`
 * forwards to the built package, because the examples import the entry points by relative paths.
 */
async function extract(release: string, folder: string): Promise<void> {
  const paths = ['src', 'docs', 'examples', 'README.md', 'package.json', 'test/support/guide-globals.ts']
  await mkdir(folder)
  await run('git', ['archive', '--output', join(folder, 'release.tar'), commitOf(release), ...paths], { cwd: ROOT })
  await run('tar', ['-xf', 'release.tar'], { cwd: folder })
  await rename(join(folder, 'src'), join(folder, 'released-src'))
  await rename(join(folder, 'package.json'), join(folder, 'released-package.json'))
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  const include = ['*.mts', 'examples', 'test']
  await writeFile(
    join(folder, 'tsconfig.json'),
    JSON.stringify({ compilerOptions: COMPILER_OPTIONS, include, exclude: [SHOP] }),
  )
  for (const { name, path } of entryPointsOf(folder)) {
    await mkdir(dirname(join(folder, 'src', path)), { recursive: true })
    await writeFile(join(folder, 'src', `${path}.ts`), `export * from '${name}'\n`)
  }
  for (const block of blocksOf(folder)) await writeFile(join(folder, fileOf(block)), `${block.code}\nexport {}\n`)
}

function programOf(files: readonly string[]): ts.Program {
  const { options } = ts.convertCompilerOptionsFromJson(COMPILER_OPTIONS, ROOT)
  return ts.createProgram(files, options)
}

describe.skipIf(!RELEASE_NAMES.every(isInHistory))('programs for released versions', () => {
  let built: BuiltPackage
  let program: ts.Program
  const folderOf = (release: string): string => join(built.folder, release)
  const modulesOf = (release: string): { name: string; earlier: string; current: string }[] =>
    entryPointsOf(folderOf(release)).map(({ name, path }) => ({
      name,
      earlier: sourceOf(join(folderOf(release), 'released-src', `${path}.ts`)),
      current: join(ROOT, 'dist', `${path}.d.ts`),
    }))

  beforeAll(async () => {
    built = await BuiltPackage.make()
    for (const name of existsSync(DATABASE_LIBRARIES) ? readdirSync(DATABASE_LIBRARIES) : [])
      await symlink(join(DATABASE_LIBRARIES, name), join(built.folder, 'node_modules', name))
    await Promise.all(RELEASE_NAMES.map((release) => extract(release, folderOf(release))))
    program = programOf(RELEASE_NAMES.flatMap(modulesOf).flatMap(({ earlier, current }) => [earlier, current]))
  })
  afterAll(() => built.remove())

  it.skipIf(!existsSync(join(ROOT, SHOP, 'node_modules'))).each(WITH_SHOP)(
    'the shop of %s compiles',
    async (release) => {
      const cwd = join(folderOf(release), SHOP)
      await symlink(join(ROOT, SHOP, 'node_modules'), join(cwd, 'node_modules'), 'junction')
      const compiling = run(process.execPath, [join(ROOT, 'node_modules/tsc/bin/tsc'), '--noEmit'], { cwd })
      expect(await compiling).toMatchObject({ stdout: '' })
    },
  )

  describe.each(RELEASE_NAMES)('%s', (release) => {
    it('finds every export and member in the current declarations', () => {
      const comparison = new ApiComparison(program)
      for (const { name, earlier, current } of modulesOf(release)) comparison.add(name, earlier, current)
      expect(comparison.problems()).toEqual(KNOWN_DIFFERENCES[release] ?? [])
      expect(comparison.compared).toBeGreaterThan(1_000)
    })

    it('compiles the code of its manual and its examples', async ({ skip }) => {
      const cwd = folderOf(release)
      const lacksLibraries = existsSync(join(cwd, 'docs/guide/databases.md')) && !existsSync(DATABASE_LIBRARIES)
      skip(lacksLibraries, 'needs `npm ci --prefix test/databases --include=dev`')
      await writeFile(join(cwd, 'wrong.mts'), "import { createNode } from 'shoal'\ncreateNode({ clutter: 'shop' })")
      const compiler = join(ROOT, 'node_modules/tsc/bin/tsc')
      const { stdout } = await run(process.execPath, [compiler, '--pretty', 'false'], { cwd }).catch((error) => error)
      expect(stdout.trim().split('\n')).toEqual([expect.stringMatching(/^wrong\.mts.*'clutter' does not exist/)])
      expect(blocksOf(cwd).length).toBeGreaterThan(15)
    })

    it('runs the programs of its manual', async () => {
      const cwd = folderOf(release)
      const programs = blocksOf(cwd).filter(({ runs }) => runs)
      expect(programs.length).toBeGreaterThan(3)
      const steps = programs.map((block) => `console.log('${block.at}')\nawait import('./${fileOf(block)}')\n`)
      await writeFile(join(cwd, 'all.mjs'), `${steps.join('')}console.log('done')\n`)
      const args = ['--import', import.meta.resolve('tsx'), 'all.mjs']
      const { stdout } = await run(process.execPath, args, { cwd, timeout: 120_000, killSignal: 'SIGKILL' })
      expect(stdout).toMatch(/^done$/m)
    })
  })

  it.each<[string, string[]]>([
    ['membership', []],
    ['registry', []],
    ['rpc', ['ApplicationType']],
  ])('shoal/%s adds only the intended exports to those of the releases', (name, intended) => {
    const comparison = new ApiComparison(program)
    const modules = RELEASE_NAMES.flatMap(modulesOf).filter((module) => module.name === `shoal/${name}`)
    const namesIn = (files: string[]) => new Set(files.flatMap((file) => [...comparison.exportsOf(file).keys()]))
    expect(namesIn(modules.map(({ current }) => current))).toEqual(
      new Set([...namesIn(modules.map(({ earlier }) => earlier)), ...intended]),
    )
  })

  // The declarations omit `@internal` exports, but a JavaScript program can import them.
  it.each(['membership', 'registry', 'rpc'])(
    'shoal/%s exports the values of the releases at run time',
    async (name) => {
      const checker = program.getTypeChecker()
      const released = RELEASE_NAMES.flatMap(modulesOf)
        .filter((module) => module.name === `shoal/${name}`)
        .map(({ earlier }) => checker.getSymbolAtLocation(program.getSourceFile(earlier)!)!)
        .flatMap((module) => checker.getPropertiesOfType(checker.getTypeOfSymbol(module)))
      const expected = [...new Set(released.map((value) => value.name))].sort()
      const print = (module: string): string => `console.log(JSON.stringify(Object.keys(${module}).sort()))`
      const esm = await built.run('mjs', print(`await import('shoal/${name}')`))
      const commonJs = await built.run('cjs', print(`require('shoal/${name}')`))
      expect([JSON.parse(esm.stdout), JSON.parse(commonJs.stdout)]).toEqual([expected, expected])
    },
  )

  it('reports each kind of incompatible change', async () => {
    const [earlier, current] = [join(built.folder, 'earlier.mts'), join(built.folder, 'current.mts')]
    await writeFile(
      earlier,
      `export class Gone {}
      export class Value {}
      export declare function open(options: { a?: 1; mode: 'x' | 'y' }): Promise<{ b: 1; c: 1; d: 1; e(f: 1): void }>`,
    )
    await writeFile(
      current,
      `export interface Value {}
      export declare function open(options: { a: 1; mode: 'x'; g: 1 }): Promise<{ readonly c: 1; d?: 1; e(): void }>`,
    )
    const comparison = new ApiComparison(programOf([earlier, current]))
    comparison.add('m', earlier, current)
    expect(comparison.problems()).toEqual([
      'm: Gone is missing',
      'm: Value is no longer a value',
      'm: open()<>.b is missing',
      'm: open()<>.c became read-only',
      'm: open()<>.d became optional',
      'm: open()<>.e no longer accepts 1 arguments',
      'm: open(options).a became required',
      'm: open(options).g is new and required',
      'm: open(options).mode lacks "y"',
    ])
  })
})
