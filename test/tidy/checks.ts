/**
 * Checks the imports and the purity of source files against the tables in `layers.ts`. A pure file only computes: it
 * uses no clock, timer, socket or global randomness. Each check returns its findings as text, so an empty list means
 * success.
 */
import ts from 'typescript'
import { ADD_ONS, type Capability, COMPUTING_IMPORTS, FOLDER_IMPORTS, folderOf, isIndex, PACKAGES } from './layers.ts'

export interface Source {
  /** Relative to the repository, with forward slashes. */
  readonly path: string
  readonly imports: readonly Import[]
  /** The file's uses of capabilities, such as timers or sockets. */
  readonly uses: readonly Use[]
}

interface Import {
  /** `undefined` for packages and built-in modules. */
  readonly file: string | undefined
  readonly typeOnly: boolean
}

interface Use {
  readonly line: number
  readonly what: string
  readonly capability: Capability
}

type Shells = Readonly<Record<string, readonly Capability[]>>
type FolderImports = Readonly<Record<string, readonly string[]>>

const GLOBALS = new Map<string, Capability>([
  ...['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask'].map((name) => [name, 'timers'] as const),
  ...['clearTimeout', 'clearInterval', 'clearImmediate'].map((name) => [name, 'timers'] as const),
  ['AbortSignal.timeout', 'timers'],
  ['process.nextTick', 'timers'],
  // `new Date(value)` is pure, but `new Date()` reads the clock.
  ...['new Date()', 'Date.now', 'performance'].map((name) => [name, 'clock'] as const),
  ...['Math.random', 'crypto'].map((name) => [name, 'random'] as const),
  ['process', 'process'],
  ['process.env', 'env'],
  ...['process.getBuiltinModule', 'require'].map((name) => [name, 'node'] as const),
  ...['eval', 'Function'].map((name) => [name, 'code'] as const),
  ['globalThis', 'global'],
  ...['fetch', 'WebSocket'].map((name) => [name, 'network'] as const),
  ['console', 'log'],
])

export function parse(path: string, text: string): Source {
  const tree = ts.createSourceFile(path, text, ts.ScriptTarget.ES2023, true)
  const imports: Import[] = []
  const packages: Use[] = []
  const globals: Use[] = []
  const declared = new Set<string>()
  const use = (list: Use[], at: ts.Node, what: string, capability: Capability | 'pure' | undefined): void => {
    const line = tree.getLineAndCharacterOfPosition(at.getStart(tree)).line + 1
    if (capability !== undefined && capability !== 'pure') list.push({ line, what, capability })
  }
  const visit = (node: ts.Node): void => {
    const specifier = specifierOf(node)
    if (specifier !== undefined) {
      const file = resolveImport(path, specifier)
      imports.push({ file, typeOnly: isTypeOnly(node) })
      if (file === undefined) use(packages, node, specifier, capabilityOf(specifier, node))
    }
    if (ts.isTypeNode(node)) return
    if (isDeclaration(node)) declared.add(node.name.text)
    const code = ts.isIdentifier(node) && isKey(node) ? '' : node.getText(tree)
    if (GLOBALS.has(code)) use(globals, node, code, GLOBALS.get(code))
    else ts.forEachChild(node, visit)
  }
  visit(tree)
  return {
    path,
    imports,
    uses: [...packages, ...globals.filter(({ what }) => !declared.has(what.split('.', 1).join()))],
  }
}

/** A much faster alternative to `parse` for checks that need only the imported files. */
export function parseImports(path: string, text: string): Source {
  const { importedFiles } = ts.preProcessFile(text)
  const imports = importedFiles.map(({ fileName }) => ({ file: resolveImport(path, fileName), typeOnly: false }))
  return { path, imports, uses: [] }
}

function resolveImport(importer: string, specifier: string): string | undefined {
  if (!specifier.startsWith('.')) return undefined
  return new URL(specifier, `file:///${importer}`).pathname.slice(1)
}

/** Reports capabilities that a file uses without permission, and unused permissions. */
export function checkPurity(sources: readonly Source[], granted: Shells): string[] {
  const byPath = new Map(sources.map((source) => [source.path, source]))
  return [
    ...sources.flatMap(({ path, uses }) =>
      uses
        .filter(({ capability }) => !granted[path]?.includes(capability))
        .map(({ line, what, capability }) => `${path}:${line} ${what} needs '${capability}'`),
    ),
    ...Object.entries(granted).flatMap(([path, capabilities]) => {
      const source = byPath.get(path)
      if (source === undefined) return [`${path} is listed and does not exist`]
      if (capabilities.length === 0) return [`${path} is listed and pure`]
      const unused = capabilities.filter((one) => !source.uses.some(({ capability }) => capability === one))
      return unused.map((one) => `${path} does not use '${one}'`)
    }),
  ]
}

/** Reports each shell that the core loads, with the chain of imports that leads to it, and paths that match no file. */
export function checkCore(sources: readonly Source[], core: readonly string[], shells: Shells): string[] {
  const importsOf = new Map(sources.map(({ path, imports }) => [path, imports]))
  const visited = new Set<string>()
  const visit = (path: string, trail: readonly string[]): string[] => {
    if (path in shells) return [`the core loads a shell: ${[...trail, path].join(' -> ')}`]
    if (visited.has(path)) return []
    visited.add(path)
    return (importsOf.get(path) ?? []).flatMap(({ file, typeOnly }) =>
      file === undefined || typeOnly ? [] : visit(file, [...trail, path]),
    )
  }
  return core.flatMap((start) => {
    const files = [...importsOf.keys()].filter((path) => path.startsWith(start))
    return files.length === 0 ? [`${start} is listed and does not exist`] : files.flatMap((path) => visit(path, []))
  })
}

/**
 * Reports imports between folders that the table does not permit, imports that bypass the index file of another module,
 * unused permissions, and cycles in the table.
 */
export function checkFolders(sources: readonly Source[], table: FolderImports = FOLDER_IMPORTS): string[] {
  const used = new Set<string>()
  const wrong = sources.flatMap(({ path, imports }) =>
    imports.flatMap(({ file }) => {
      const [from, to] = [folderOf(path), folderOf(file ?? path)]
      if (file === undefined || from === to || ADD_ONS.includes(from)) return []
      used.add(`${from} -> ${to}`)
      if (to !== 'base' && !table[from]?.includes(to)) return [`${path} must not import ${file}`]
      const isInside = from.split('/')[0] === to.split('/')[0]
      const hasIndex = ['membership', 'registry', 'rpc'].includes(to)
      return hasIndex && !isInside && !isIndex(file) ? [`${path} must import src/${to}/index.ts, not ${file}`] : []
    }),
  )
  const unused = Object.entries(table).flatMap(([from, permitted]) =>
    permitted.filter((to) => !used.has(`${from} -> ${to}`)).map((to) => `src/${from} never imports src/${to}`),
  )
  return [...wrong, ...unused, ...cycleOf(table)]
}

/** Reports each import of an add-on that is neither its own file, nor an entry point, nor a stateless utility. */
export function checkAddOns(sources: readonly Source[], permitted: readonly string[]): string[] {
  return sources
    .filter(({ path }) => ADD_ONS.includes(folderOf(path)))
    .flatMap(({ path, imports }) =>
      imports.flatMap(({ file }) =>
        file === undefined || folderOf(file) === folderOf(path) || permitted.includes(file)
          ? []
          : [`${path} must not import ${file}`],
      ),
    )
}

/** Returns the names of the class members in a file that are marked `@internal`. */
export function internalMembers(text: string): string[] {
  const { statements } = ts.createSourceFile('', text, ts.ScriptTarget.Latest, true)
  return statements
    .filter(ts.isClassDeclaration)
    .flatMap(({ members }) => members)
    .filter((member) => ts.getJSDocTags(member).some(({ tagName }) => tagName.text === 'internal'))
    .flatMap(({ name }) => name?.getText() ?? [])
}

/**
 * Returns those members that a file uses. The check has no types, so a name of one word, which other classes may have
 * too, counts only on a receiver that is named like a node or a registration.
 */
export function usedMembers(text: string, names: readonly string[]): string[] {
  const patternOf = (name: string): string =>
    /[A-Z]/.test(name) ? `\\b${name}\\b` : `([nN]ode|[rR]egistration)(\\(\\))?\\)?\\??\\.${name}\\b`
  return names.filter((name) => new RegExp(patternOf(name)).test(text))
}

/** Reports cycles of imports between files, including type imports. */
export function checkCycles(sources: readonly Source[]): string[] {
  const importsOf = new Map(sources.map(({ path, imports }) => [path, imports.flatMap(({ file }) => file ?? [])]))
  const finished = new Set<string>()
  const visit = (path: string, trail: readonly string[]): string[] => {
    if (trail.includes(path)) return [[...trail.slice(trail.indexOf(path)), path].join(' -> ')]
    if (finished.has(path)) return []
    const cycles = (importsOf.get(path) ?? []).flatMap((file) => visit(file, [...trail, path]))
    finished.add(path)
    return cycles
  }
  return [...new Set(sources.flatMap(({ path }) => visit(path, [])))]
}

function cycleOf(table: FolderImports): string[] {
  const left = new Map(Object.entries(table))
  for (;;) {
    const free = [...left].find(([, permitted]) => !permitted.some((folder) => left.has(folder)))
    if (free === undefined) return left.size === 0 ? [] : [`folders in a cycle: ${[...left.keys()].join(', ')}`]
    left.delete(free[0])
  }
}

function capabilityOf(specifier: string, node: ts.Node): Capability | 'pure' {
  const known = PACKAGES[specifier]
  if (known !== undefined) return known
  if (!specifier.startsWith('node:')) return 'package'
  const opensSockets = /^node:(net|dgram|https?)$/.test(specifier) && !isTypeOnly(node) && !onlyComputes(node)
  return opensSockets ? 'sockets' : 'node'
}

function onlyComputes(node: ts.Node): boolean {
  const names = ts.isImportDeclaration(node) ? node.importClause?.namedBindings : undefined
  return (
    names !== undefined &&
    ts.isNamedImports(names) &&
    names.elements.every(({ name }) => COMPUTING_IMPORTS.has(name.text))
  )
}

function specifierOf(node: ts.Node): string | undefined {
  const from =
    ts.isImportDeclaration(node) || ts.isExportDeclaration(node)
      ? node.moduleSpecifier
      : ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword
        ? node.arguments[0]
        : undefined
  return from !== undefined && ts.isStringLiteralLike(from) ? from.text : undefined
}

function isTypeOnly(node: ts.Node): boolean {
  if (ts.isExportDeclaration(node)) return node.isTypeOnly
  return ts.isImportDeclaration(node) && node.importClause?.phaseModifier === ts.SyntaxKind.TypeKeyword
}

/** Whether the node declares the name of a variable, parameter, function or import. */
function isDeclaration(node: ts.Node): node is ts.NamedDeclaration & { readonly name: ts.Identifier } {
  const hasName = ts.isVariableDeclaration(node) || ts.isParameter(node) || ts.isBindingElement(node)
  const named = hasName || ts.isFunctionDeclaration(node) || ts.isImportSpecifier(node) || ts.isImportClause(node)
  return named && node.name !== undefined && ts.isIdentifier(node.name)
}

/** Whether the identifier is a property, a key or another module's export name, rather than a variable of this file. */
function isKey(name: ts.Identifier): boolean {
  const { parent } = name
  if (ts.isBindingElement(parent) || ts.isImportSpecifier(parent)) return parent.propertyName === name
  return !ts.isShorthandPropertyAssignment(parent) && (parent as { name?: ts.Node }).name === name
}
