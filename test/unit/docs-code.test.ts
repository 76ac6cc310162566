/** The code in the pages for users: all of it compiles against the public types, and what is marked `ts run` runs. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'
import { afterAll, describe, expect, it } from 'vitest'
import { errorCodeFromWire, errorCodeToWire } from '../../src/base/error-codes.js'
import { type Executed, RpcError } from '../../src/base/errors.js'
import { PROFILES } from '../../src/membership/core/config.js'
import { resolveOptions } from '../../src/node/resolve-options.js'
import { checkOptionNames } from '../../src/rpc/api/call-options.js'
import { mayTryAgain } from '../../src/rpc/calls/retry-rule.js'
import { type CodeBlock, codeBlocks } from '../support/code-blocks.js'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const GUIDE = 'docs/guide'
const REFERENCE = 'docs/reference.md'
const PAGES = [
  'README.md',
  REFERENCE,
  'docs/malla.md',
  ...readdirSync(`${ROOT}${GUIDE}`).map((name) => `${GUIDE}/${name}`),
]
/** The doors of the package, as its `exports` name them. */
const DOORS = {
  shoal: 'src/index.ts',
  'shoal/http': 'src/http/index.ts',
  'shoal/nestjs': 'src/nestjs/index.ts',
  'shoal/once': 'src/once/index.ts',
  'shoal/socket.io': 'src/socket-io/index.ts',
  'shoal/swim': 'src/swim/index.ts',
  'shoal/testing': 'src/testing/index.ts',
}
const RUN_MS_MAX = 60_000

const blocks = PAGES.filter((page) => existsSync(`${ROOT}${page}`)).flatMap((page) =>
  codeBlocks(page, readFileSync(`${ROOT}${page}`, 'utf8')),
)

/** One program for all blocks: each is a module of its own at the root of the repository. */
function problems(all: readonly CodeBlock[]): string[] {
  const { config } = ts.readConfigFile(`${ROOT}tsconfig.json`, ts.sys.readFile)
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [] }, ts.sys, ROOT)
  const paths = Object.fromEntries(Object.entries(DOORS).map(([name, file]) => [name, [`${ROOT}${file}`]]))
  const own = {
    ...options,
    paths,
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
    expect(blocks.length).toBeGreaterThan(15)
    const wrong = "import { createNode } from 'shoal'\nawait createNode({ clutter: 'shop' })"
    expect(problems([...blocks, { at: 'here:1', code: wrong, runs: false }])).toEqual([
      expect.stringMatching(/^here:1 \+1: .*'clutter' does not exist/),
    ])
  })
})

describe('the reference', () => {
  const text = readFileSync(`${ROOT}${REFERENCE}`, 'utf8')

  /** Everything after a heading, up to the next one of its rank or above. */
  function section(heading: string): string {
    const [, after = ''] = text.split(`\n${heading}\n`)
    return after.split(new RegExp(`\n#{1,${heading.indexOf(' ')}} `))[0] ?? ''
  }

  /** Words in code marks, such as `cluster` or `'lan'`. */
  const marked = (cell = ''): string[] => [...cell.matchAll(/`'?([\w.]+)'?`/g)].map(([, word = '']) => word)

  const rows = (page: string): string[][] =>
    page
      .split('\n')
      .filter((line) => line.startsWith('| '))
      .map((line) => line.split(' | ').map((cell) => cell.replace(/^\| | \|$/g, '')))

  const callCodes = Array.from({ length: 99 }, (_, at) => errorCodeFromWire(at + 1, 'no')).filter(
    (code, at) => errorCodeToWire(code) === at + 1,
  )
  const failures = new Map(
    rows(section('### Failed calls')).flatMap(([code = '', executed, next]) =>
      marked(code).map((name) => [name, { executed: marked(executed), next }] as const),
    ),
  )

  it('has every code of a failed call, once', () => {
    expect(
      rows(section('### Failed calls'))
        .flatMap(([code]) => marked(code))
        .sort(),
    ).toEqual([...callCodes].sort())
  })

  it('says of each code whether the next instance is tried, as calls do it', () => {
    for (const code of callCodes) {
      const { executed = [], next = '' } = failures.get(code) ?? {}
      const isTried = executed.some((known) =>
        mayTryAgain(new RpcError(code, '', { executed: known as Executed }), { idempotent: false, input: undefined }),
      )
      // These two leave nobody to ask, or no time.
      const says =
        ['NO_INSTANCES', 'DEADLINE_EXCEEDED', 'SERVICE_ID_MISSING'].includes(code) || next.startsWith('tried')
      expect([code, says]).toEqual([code, isTried])
    }
  })

  it('has every other code', () => {
    const errors = readFileSync(`${ROOT}src/base/errors.ts`, 'utf8')
    const codes = [...callCodes, ...[...errors.matchAll(/^ {2}\| '([A-Z_]+)'/gm)].map(([, code = '']) => code)]
    const shown = new Set([...marked(section('## Errors')), ...marked(section('## Events'))])
    expect(codes.length).toBeGreaterThan(callCodes.length)
    expect(codes.filter((code) => !shown.has(code))).toEqual([])
  })

  it('is not contradicted by the tables of other pages', () => {
    for (const { page, cells } of PAGES.flatMap((page) =>
      rows(readFileSync(`${ROOT}${page}`, 'utf8')).map((cells) => ({ page, cells })),
    )) {
      const words = cells.flatMap(marked)
      const executed = words.filter((word) => ['no', 'maybe', 'yes'].includes(word))
      for (const code of page === REFERENCE ? [] : words.filter((word) => failures.has(word)))
        expect([page, code, failures.get(code)?.executed]).toEqual([page, code, expect.arrayContaining(executed)])
    }
  })

  it('has every option and no other', () => {
    const said = (refuse: () => unknown): string[] => {
      try {
        refuse()
      } catch (error) {
        return /the(?:re| names) are (.*)$/.exec((error as Error).message)?.[1]?.split(', ') ?? []
      }
      return []
    }
    const sources = { env: {}, hostname: 'here', random: () => 0 }
    const unknown = { zzz: 1 } as object
    const ofNode = said(() => resolveOptions(unknown, sources))
    const ofRpc = said(() => resolveOptions({ rpc: unknown }, sources)).map((name) => `rpc.${name}`)
    const ofHealth = said(() => resolveOptions({ health: unknown } as never, sources)).map((name) => `health.${name}`)
    const names = (heading: string): string[] => rows(section(heading)).flatMap(([name]) => marked(name))
    expect(ofNode.length).toBeGreaterThan(20)
    const expected = [...ofNode.filter((name) => name !== 'rpc' && name !== 'health'), ...ofRpc, ...ofHealth]
    expect(names('### createNode').sort()).toEqual(expected.sort())

    const ofCalls = (['callCb', 'call', 'remote', 'streamCb', 'stub'] as const).flatMap((owner) =>
      said(() => checkOptionNames(owner, unknown)),
    )
    const calls = new Set(names('### Calls').map((name) => name.split('.')[0] ?? ''))
    expect([...calls].sort()).toEqual([...new Set(ofCalls)].filter((name) => name !== 'retry').sort())
  })

  it('has the numbers of the profiles', () => {
    const table = rows(section('### Tuning')).filter(([name]) => marked(name).length > 0)
    const numbers = table.map(([name, ...cells]) => {
      const values = cells.slice(0, -1).map((cell) => Number(cell.replaceAll(',', '')))
      return [marked(name)[0], values.length === 1 ? [values[0], values[0], values[0]] : values]
    })
    const { vsn: _, ...tunable } = PROFILES.lan
    const expected = Object.keys(tunable).map((name) => [
      name,
      (['lan', 'wan', 'local'] as const).map((profile) => PROFILES[profile][name as keyof typeof tunable]),
    ])
    expect(Object.fromEntries(numbers)).toEqual(Object.fromEntries(expected))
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
      Object.entries(DOORS).map(([name, file]) => [name.replace('shoal', '.'), `./${file}`]),
    )
    await writeFile(join(home, 'package.json'), JSON.stringify({ name: 'shoal', type: 'module', exports }))
    await symlink(join(ROOT, 'src'), join(home, 'src'))
    for (const name of ['@nestjs', 'reflect-metadata', 'rxjs', 'socket.io', 'socket.io-client', 'zod'])
      await symlink(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name))
    await writeFile(join(folder, 'tsconfig.json'), '{ "compilerOptions": { "experimentalDecorators": true } }')
  }

  it('run to their end', { timeout: RUN_MS_MAX }, async () => {
    await install()
    const running = blocks.filter(({ runs }) => runs)
    expect(running.length).toBeGreaterThan(3)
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
    expect({ code, isDone: output.includes('\ndone\n'), output: code === 0 ? '' : output }).toEqual({
      code: 0,
      isDone: true,
      output: '',
    })
  })
})
