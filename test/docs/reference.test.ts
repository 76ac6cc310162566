/** The reference pages list every option and every error, fault and warning code, and they agree with the source code. */
import { existsSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'
import { describe, expect, it } from 'vitest'
import { errorCodeFromWire, errorCodeToWire } from '../../src/base/error-codes.ts'
import { type Executed, RpcError } from '../../src/base/errors.ts'
import { PROFILES } from '../../src/membership/core/config.ts'
import { NODE_VARIABLES } from '../../src/node/options/known-variables.ts'
import { mayTryAgain } from '../../src/rpc/calls/retry-rule.ts'
import { FrameKind } from '../../src/rpc/wire/frame.ts'
import { manualPages } from '../support/docs/code-blocks.ts'
import { projectFiles } from '../support/project-files.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const CONFIGURATION = 'docs/reference/configuration.md'
const ERRORS = 'docs/reference/errors.md'

const read = (path: string): string => readFileSync(`${ROOT}${path}`, 'utf8')
const sorted = (names: Iterable<string>): string[] => [...new Set(names)].sort()
const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, found = '']) => found)

/** The text between a heading and the next heading of the same or a higher level. */
function section(page: string, heading: string): string {
  const [, after] = read(page).split(`\n${heading}\n`)
  if (after === undefined) throw new Error(`${page} has no heading '${heading}'`)
  return after.split(new RegExp(`\n#{1,${heading.indexOf(' ')}} `))[0] ?? ''
}

/** The words in code spans, such as `cluster` or `'lan'`. */
const codeSpans = (cell = ''): string[] => matches(cell, /`'?([\w.]+)'?`/g)

/** The cells of all table rows. */
const rows = (text: string): string[][] =>
  text
    .split('\n')
    .filter((line) => line.startsWith('| '))
    .map((line) => line.split(' | ').map((cell) => cell.replace(/^\| | \|$/g, '')))

/** The names that have a table row of their own. A mention in a description does not count. */
const rowNames = (text: string): string[] => rows(text).flatMap(([first = '']) => matches(first, /^`'?([\w.]+)'?`$/g))

/**
 * Lists the properties or the string literals of a type that the package exports. Options are validated by tables of the
 * type `Rules<Options>`, so the properties of an options type are exactly the names that are accepted at run time.
 */
function createTypeReader(types: Readonly<Record<string, string>>): (name: string) => string[] {
  // TypeScript asks its host for paths with forward slashes, even on Windows.
  const path = `${ROOT}documented-types.ts`.replaceAll('\\', '/')
  const text = [
    "import type * as shoal from './src/index.ts'",
    "import type * as errors from './src/base/errors.ts'",
    "import type { FaultReasons } from './src/base/fault-reasons.ts'",
    'type Keys<T> = T extends unknown ? Extract<keyof T, string> : never',
    'type Options<F extends (...args: never[]) => unknown, At extends number> = Keys<NonNullable<Parameters<F>[At]>>',
    'type NodeOptions = NonNullable<Parameters<typeof shoal.createNode>[0]>',
    'type Node = shoal.ShoalNode',
    ...Object.entries(types).map(([name, type]) => `export type ${name} = ${type}`),
  ].join('\n')
  const options = { strict: true, module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2023, types: [] }
  const host = ts.createCompilerHost(options)
  const { getSourceFile } = host
  host.getSourceFile = (file, version, ...rest) =>
    file === path ? ts.createSourceFile(file, text, version) : getSourceFile(file, version, ...rest)
  const program = ts.createProgram([path], options, host)
  const checker = program.getTypeChecker()
  const aliases = program.getSourceFile(path)?.statements.filter(ts.isTypeAliasDeclaration) ?? []
  return (name) => {
    const alias = aliases.find((each) => each.name.text === name)
    const type = alias === undefined ? undefined : checker.getTypeAtLocation(alias.name)
    return sorted(
      (type?.isUnion() ? type.types : [type]).map((member) => {
        if (member?.isStringLiteral()) return member.value
        throw new Error(`${name} is not a union of string literals`)
      }),
    )
  }
}

const TYPES = {
  createNode: `Exclude<Keys<NodeOptions>, 'rpc' | 'health'> | \`rpc.\${Keys<NodeOptions['rpc']>}\` | \`health.\${Keys<NodeOptions['health']>}\``,
  tls: "Options<Node['setTls'], 0>",
  tuning: "Keys<NodeOptions['tuning']>",
  defineService: 'Options<typeof shoal.defineService, 1>',
  method: 'Options<typeof shoal.method, 0>',
  stream: 'Exclude<Options<typeof shoal.stream, 0>, method>',
  event: 'Options<typeof shoal.event, 0>',
  provide: "Options<Node['provide'], 2>",
  healthCheck: "Keys<Extract<shoal.ProvideOptions['healthCheck'], { check: unknown }>>",
  calls: `Options<Node['stub'], 1> | Options<Node['callCb' | 'callCbAll' | 'call' | 'remote' | 'streamCb'], 3> | \`retries.\${Keys<Exclude<shoal.StubOptions['retries'], number>>}\``,
  publish: 'Keys<shoal.ReceiptOptions>',
  subscribe: "Options<Node['subscribe'], 2>",
  shutdown: "Options<Node['shutdown' | 'leave'], 0>",
  closeOnSignal: 'Options<typeof shoal.closeOnSignal, 2>',
  registration: "Options<shoal.Registration['drain' | 'deactivate' | 'stop'], 0>",
  waitForServices: "Options<Node['waitForServices'], 1>",
  watch: "Options<Node['watch'], 1>",
  ping: "Options<Node['ping'], 1>",
  measure: "Options<Node['measure'], 0>",
  rpcErrorFields: "Exclude<Keys<errors.RpcError>, 'name' | 'message' | 'stack'>",
  callCodes: 'errors.CallErrorCode',
  operationCodes: 'errors.NodeErrorCode',
  faultCodes: 'errors.MembershipFaultCode | errors.RpcFaultCode',
  reasons: `{ [Code in keyof FaultReasons]: \`\${Code} \${Exclude<FaultReasons[Code], \`cast-\${string}\`>}\` }[keyof FaultReasons]`,
  allCodes: 'errors.ErrorCode',
  nodeEvents: 'Keys<shoal.NodeEvents>',
  memberEventTypes: "shoal.NodeEvents['member']['type']",
}
const namesOf: (name: keyof typeof TYPES) => string[] = createTypeReader(TYPES)

const SOURCE_FILES = projectFiles('src', '.ts').map((path) => path.slice('src/'.length))

describe('the configuration reference', () => {
  it.each<[keyof typeof TYPES, string]>([
    ['createNode', '## Node options: createNode'],
    ['tls', '## mTLS certificates'],
    ['tuning', '## Gossip and failure detector tuning'],
    ['calls', '## Call options'],
  ])('has a row for every option of %s, and for no other option', (owner, heading) => {
    const fix = `update the tables under '${heading}' in ${CONFIGURATION}`
    expect(rowNames(section(CONFIGURATION, heading)).sort(), fix).toEqual(namesOf(owner))
  })

  it.each<[keyof typeof TYPES, string]>([
    ['defineService', '## Contracts: defineService'],
    ['method', '### Methods: method'],
    ['stream', '### Streams: stream'],
    ['event', '### Events: event'],
    ['provide', '## Providing a service: provide'],
    ['healthCheck', '### Health checks: healthCheck'],
    ['publish', '## Publishing events: publish'],
    ['subscribe', '## Subscribing to events: subscribe'],
    ['shutdown', '## Graceful shutdown: shutdown and leave'],
    ['closeOnSignal', '### Shutting down on a signal: closeOnSignal'],
    ['registration', '### Stopping one service: drain, deactivate and stop'],
    ['waitForServices', '## Waiting for dependencies: waitForServices'],
    ['watch', '## Watching a service: watch'],
    ['ping', '## Pinging a member: ping'],
    ['measure', '## Custom metrics: measure'],
  ])('has a row for every option of %s before the next heading, and for no other option', (owner, heading) => {
    const [own = ''] = section(CONFIGURATION, heading).split('\n#')
    expect(sorted(rowNames(own))).toEqual(namesOf(owner))
  })

  it('has a row for every environment variable that createNode reads', () => {
    const variables = [...NODE_VARIABLES]
    expect(rowNames(section(CONFIGURATION, '## Environment variables')).sort()).toEqual(sorted(variables))
  })

  it('gives the tuning values of each profile', () => {
    const table = rows(section(CONFIGURATION, '## Gossip and failure detector tuning'))
    const documented = table
      .filter(([name]) => codeSpans(name).length > 0)
      .map(([name, ...cells]) => {
        const values = cells.slice(0, -1).map((cell) => Number(cell.replaceAll(',', '')))
        return [codeSpans(name)[0], values.length === 1 ? [values[0], values[0], values[0]] : values]
      })
    const { vsn: _, ...tunable } = PROFILES.lan
    const expected = Object.keys(tunable).map((name) => [
      name,
      (['lan', 'wan', 'local'] as const).map((profile) => PROFILES[profile][name as keyof typeof tunable]),
    ])
    expect(Object.fromEntries(documented)).toEqual(Object.fromEntries(expected))
  })
})

describe('the error reference', () => {
  const callCodes = Array.from({ length: 99 }, (_, at) => errorCodeFromWire(at + 1, 'no')).filter(
    (code, at) => errorCodeToWire(code) === at + 1,
  )
  const callErrors = new Map(
    rows(section(ERRORS, '## Error codes of calls')).flatMap(([code, executed, failover]) =>
      codeSpans(code).map((name) => [name, { executed: codeSpans(executed), failover }] as const),
    ),
  )
  const missingFrom = (heading: string, names: readonly string[]): string[] => {
    const documented = rowNames(section(ERRORS, heading))
    return names.filter((name) => !documented.includes(name))
  }

  it('has one row for every error code of calls', () => {
    expect(rowNames(section(ERRORS, '## Error codes of calls')).sort()).toEqual(namesOf('callCodes'))
  })

  it('says for each code whether a call fails over, in agreement with the retry rule', () => {
    for (const code of callCodes) {
      const { executed = [], failover = '' } = callErrors.get(code) ?? {}
      const isAllowed = executed.some((known) =>
        mayTryAgain(new RpcError(code, '', { executed: known as Executed }), { idempotent: false, input: undefined }),
      )
      // The retry rule also allows another attempt in the cases where no instance or no time is left for one.
      expect([code, /^Yes|is left$/.test(failover)]).toEqual([code, isAllowed])
    }
  })

  it('has a row for every field of RpcError', () => {
    expect(rowNames(section(ERRORS, '## Fields of RpcError')).sort()).toEqual(namesOf('rpcErrorFields'))
  })

  it('has a row for every error code of other operations', () => {
    // The codes of shoal/once have the type of these codes, but they are only ever emitted as faults.
    const codes = namesOf('operationCodes').filter((code) => code !== 'NOT_RUN' && code !== 'RUN_INTERRUPTED')
    expect(missingFrom('## Error codes of other operations', codes)).toEqual([])
  })

  it('has a row for every fault code', () => {
    expect(missingFrom('## Fault codes', [...namesOf('faultCodes'), 'NOT_RUN', 'RUN_INTERRUPTED'])).toEqual([])
  })

  it('lists every reason of a fault once under its code, and no other reason', () => {
    const [, ...lists] = section(ERRORS, '## Fault reasons').split('\n### ')
    const documented = lists.flatMap((list) => {
      const [code] = list.split('\n')
      const terms = matches(list, /^\* ([^:]+):/gm).join()
      return matches(terms, /`([^`]+)`/g).map((reason) => `${code} ${reason}`)
    })
    expect(documented.sort()).toEqual(sorted([...namesOf('reasons'), 'CALLER_REFUSED cast-*']))
  })

  it('is complete, because no source file bypasses createFault for a code that has reasons', () => {
    const codes = sorted(namesOf('reasons').map((each) => each.split(' ')[0] ?? '')).join('|')
    const bypass = new RegExp(`new (ShoalError|MembershipFault)\\([^,]*'(${codes})'`)
    expect(SOURCE_FILES.filter((path) => bypass.test(read(`src/${path}`)))).toEqual([])
  })

  it('has a row for every code that exists, and for no other code', () => {
    const codes = rowNames(read(ERRORS)).filter((name) => /^(?!SHOAL_)[A-Z_]+$/.test(name))
    expect(sorted(codes)).toEqual(namesOf('allCodes'))
  })

  it('lists every process warning, and no other warning', () => {
    const direct = SOURCE_FILES.flatMap((path) => matches(read(`src/${path}`), /code: '(SHOAL_\w+)'/g))
    expect(rowNames(section(ERRORS, '## Process warnings')).sort()).toEqual(sorted(direct))
  })

  it('is completed by the configuration reference, which has a row for every node event and every type of member event', () => {
    const expected = sorted([...namesOf('nodeEvents'), ...namesOf('memberEventTypes')])
    expect(rowNames(section('docs/reference/configuration.md', '## Node events')).sort()).toEqual(expected)
  })

  it('is not contradicted by the values of `executed` in the tables of other pages', () => {
    for (const page of manualPages().filter((path) => path !== ERRORS)) {
      for (const cells of rows(read(page))) {
        const words = cells.flatMap((cell) => codeSpans(cell))
        const executed = words.filter((word) => ['no', 'maybe', 'yes'].includes(word))
        for (const code of words.filter((word) => callErrors.has(word)))
          expect([page, code, callErrors.get(code)?.executed]).toEqual([page, code, expect.arrayContaining(executed)])
      }
    }
  })
})

describe('the pages for contributors', () => {
  it('give every RPC frame kind its number in the wire protocol', () => {
    const documented = rows(section('docs/contributing/wire-protocol.md', '### Frames'))
      .filter((cells) => cells.length === 3 && /^\d+$/.test(cells[0] ?? ''))
      .map(([kind, name]) => [name, Number(kind)])
    const expected = Object.entries(FrameKind).map(([name, kind]) => [
      name.replace(/[A-Z]/g, ' $&').toLowerCase(),
      kind,
    ])
    expect(documented).toEqual(expected)
  })

  it('list every source folder in DEVELOPMENT.md, or in the README of its parent', () => {
    const folders = SOURCE_FILES.filter((path) => path.includes('/')).map((path) => path.replace(/\/[^/]+$/, ''))
    const [layout = ''] = section('DEVELOPMENT.md', '## Source layout').split('\n#')
    const parents = sorted(folders.flatMap((folder) => matches(folder, /^([\w-]+)\//g)))
    const subfolders = parents.flatMap((parent) =>
      rows(section(`src/${parent}/README.md`, '## Layout'))
        .flatMap(([first = '']) => matches(first, /`([\w/-]+)\/`/g))
        .map((name) => `${parent}/${name}`),
    )
    expect([...matches(layout, /^\| \[?`([\w-]+)`/gm), ...subfolders].sort()).toEqual(sorted(folders))
  })

  it.each([
    ['DEVELOPMENT.md', ''],
    ['RELEASING.md', ''],
    ['test/README.md', ''],
    ['docs/contributing/architecture.md', ''],
    ['docs/contributing/internals.md', ''],
    ['docs/contributing/wire-protocol.md', ''],
    ['src/membership/README.md', 'src/membership/'],
    ['src/registry/README.md', 'src/registry/'],
    ['src/rpc/README.md', 'src/rpc/'],
  ])('name only source files that exist, in %s', (page, folder) => {
    const paths = matches(read(page), /`([\w./-]+\/[\w.-]+\.ts)`/g)
    expect(paths.length).toBeGreaterThan(0)
    expect(paths.filter((path) => !existsSync(`${ROOT}${folder}${path}`))).toEqual([])
  })
})
