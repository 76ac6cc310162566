/**
 * A library that emits declarations can export whatever it gets from shoal. The compiler must then name the type of that
 * value, which fails for an interface that no entry point exports.
 */
import { readFileSync } from 'node:fs'
import { symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import ts from 'typescript'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

const OPTIONS: ts.CompilerOptions = {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2023,
  strict: true,
  declaration: true,
  skipLibCheck: true,
  types: ['node'],
}
const ENTRY_POINTS = Object.keys(JSON.parse(readFileSync('package.json', 'utf8')).exports)
  .filter((path) => path !== './package.json')
  .map((path) => path.replace('.', 'shoal'))
const IMPORTS = ENTRY_POINTS.map((name, index) => `import type * as entry${index} from '${name}'`).join('\n')

let built: BuiltPackage
beforeAll(async () => {
  built = await BuiltPackage.make()
  for (const name of ['@types', '@nestjs', 'rxjs', 'socket.io', 'socket.io-adapter'])
    await symlink(resolve('node_modules', name), join(built.folder, 'node_modules', name), 'junction')
})
afterAll(() => built.remove())

async function compile(source: string): Promise<{ program: ts.Program; file: ts.SourceFile }> {
  const path = join(built.folder, 'library.mts')
  await writeFile(path, source)
  const program = ts.createProgram([path], OPTIONS)
  return { program, file: program.getSourceFile(path)! }
}

/** Returns a type expression for each type that fields, results, items and parameters lead to from the exports. */
async function reachableTypes(): Promise<string[]> {
  const { program, file } = await compile(IMPORTS)
  const checker = program.getTypeChecker()
  const isOwn = (node: ts.Node | undefined) => /shoal\/dist\//.test(node?.getSourceFile().fileName ?? '')
  const found = new Map<ts.Type, string>()
  const add = (type: ts.Type | undefined, path: string): void => {
    const value = type && checker.getNonNullableType(type)
    // Generic results can be nested without end, so long paths are left out.
    if (value !== undefined && !found.has(value) && path.length < 200) found.set(value, `NonNullable<${path}>`)
  }
  const exports = file.statements.flatMap((statement, index) => {
    const module = checker.getSymbolAtLocation((statement as ts.ImportDeclaration).moduleSpecifier)!
    return checker.getExportsOfModule(module).map((symbol) => ({ symbol, name: `entry${index}.${symbol.name}` }))
  })
  for (const { symbol, name } of exports) {
    const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
    const { typeParameters = [] } = target.declarations![0] as ts.InterfaceDeclaration
    if (target.flags & ts.SymbolFlags.Value) add(checker.getTypeOfSymbol(target), `typeof ${name}`)
    if (target.flags & ts.SymbolFlags.Type && typeParameters.every((parameter) => parameter.default))
      add(checker.getDeclaredTypeOfSymbol(target), name)
  }
  for (const [type, path] of found) {
    for (const property of type.getProperties().filter(({ declarations }) => isOwn(declarations?.[0])))
      add(checker.getTypeOfSymbol(property), `${path}['${property.name}']`)
    if (checker.isArrayType(type)) add(type.getNumberIndexType(), `${path}[number]`)
    add(type.getStringIndexType(), `${path}[string]`)
    const signature = type.getCallSignatures().at(-1)
    if (signature === undefined || !isOwn(signature.declaration)) continue
    add(checker.getAwaitedType(signature.getReturnType()), `Awaited<ReturnType<${path}>>`)
    for (const [at, parameter] of signature.parameters.entries())
      add(checker.getTypeOfSymbol(parameter), `Parameters<${path}>[${at}]`)
  }
  return [...found.values()]
}

it('a library can export every value that it gets from shoal', async () => {
  const types = await reachableTypes()
  expect(types.length).toBeGreaterThan(300)
  const { program, file } = await compile(`
    ${IMPORTS}
    import type {} from '@nestjs/microservices'
    import type {} from 'socket.io-adapter'
    declare function get<Value>(): Value
    ${types.map((type, index) => `export const value${index} = get<${type}>()`).join('\n')}`)
  const problems = program.getDeclarationDiagnostics(file).map(({ start = 0, messageText }) => {
    const line = file.text.slice(start, file.text.indexOf('\n', start))
    return `${line.replaceAll('NonNullable', '')}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`
  })
  expect(problems).toEqual([])
})
