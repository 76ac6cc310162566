/** Enforces the architecture that `layers.ts` describes. Biome checks the other rules of style. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { entry } from '../../tsup.config.ts'
import { projectFiles } from '../support/project-files.ts'
import {
  checkAddOns,
  checkCore,
  checkCycles,
  checkFolders,
  checkPurity,
  internalMembers,
  parse,
  parseImports,
  type Source,
  usedMembers,
} from './checks.ts'
import { ADD_ONS, CORE, EFFECTIVELY_PURE, SHELLS, STATELESS_UTILITIES } from './layers.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))

function read(folder: string, parser: typeof parse): Source[] {
  return projectFiles(folder, '.ts').map((path) => parser(path, readFileSync(`${root}${path}`, 'utf8')))
}

const sources = read('src', parse)
const tooling = ['bench', 'harness', 'test'].flatMap((folder) => read(folder, parseImports))

it('only the listed shells use clocks, timers, randomness, the process and the network', () => {
  expect(checkPurity(sources, { ...SHELLS, ...EFFECTIVELY_PURE })).toEqual([])
})

it('the deterministic core loads no shell', () => {
  expect(checkCore(sources, CORE, SHELLS)).toEqual([])
})

it('files import only the folders that the table permits, and other modules only through their index files', () => {
  expect(checkFolders(sources)).toEqual([])
})

it('add-ons import only entry points and stateless utilities', () => {
  expect(checkAddOns(sources, [...Object.values(entry), 'src/rpc/index.ts', ...STATELESS_UTILITIES])).toEqual([])
})

it('add-ons take only public names and two pure checks from RPC, which they import to avoid loading all of shoal', () => {
  const permitted = new Set([
    'isContract',
    'tryHeadersBytes',
    ...readFileSync(`${root}src/index.ts`, 'utf8').split(/\W+/),
  ])
  const names = ADD_ONS.flatMap((folder) => projectFiles(`src/${folder}`, '.ts'))
    .flatMap((path) => [...readFileSync(`${root}${path}`, 'utf8').matchAll(/\{([^}]*)\} from '[./]*rpc\/index\.ts'/g)])
    .flatMap(([, list = '']) => list.match(/\w+/g) ?? [])
  expect(names).toContain('currentCall')
  expect(names.filter((name) => !permitted.has(name))).toEqual([])
})

it.for(['shoal-node', 'services/registration'])('add-ons use no internal member of the class in node/%s.ts', (file) => {
  const internal = internalMembers(readFileSync(`${root}src/node/${file}.ts`, 'utf8'))
  expect(internal).not.toEqual([])
  const paths = ADD_ONS.flatMap((folder) => projectFiles(`src/${folder}`, '.ts'))
  const uses = paths.flatMap((path) =>
    usedMembers(readFileSync(`${root}${path}`, 'utf8'), internal).map((name) => `${path} uses ${name}`),
  )
  expect(uses).toEqual([])
})

it('only the Nest transport, which creates nodes, loads the main entry point', () => {
  const loadsMain = ({ imports }: Source): boolean =>
    imports.some(({ file, typeOnly }) => file === 'src/index.ts' && !typeOnly)
  expect(
    sources.filter((source) => loadsMain(source) && !/^src\/(nestjs|cli)\//.test(source.path)).map(({ path }) => path),
  ).toEqual([])
})

it('no files of src, bench or harness import each other in a cycle', () => {
  expect(checkCycles([...sources, ...tooling.filter(({ path }) => !path.startsWith('test/'))])).toEqual([])
})

it('bench and test do not import each other, and harness imports neither', () => {
  const topOf = (path: string): string => path.slice(0, path.indexOf('/'))
  const crossings = tooling.flatMap(({ path, imports }) =>
    imports.flatMap(({ file = '' }) =>
      ['bench', 'test'].includes(topOf(file)) && topOf(file) !== topOf(path) ? [`${path} imports ${file}`] : [],
    ),
  )
  expect(crossings).toEqual([])
})
