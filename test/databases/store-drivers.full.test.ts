/** How the built package loads the drivers of its stores, `node:sqlite` and `pg`. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, rm, symlink } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { BuiltPackage } from '../support/package/built-package.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const OLDEST = join(import.meta.dirname, 'node_modules/pg-oldest')
const MISSING = existsSync(OLDEST) ? POSTGRES_MISSING : 'needs `npm ci --prefix test/databases --include=dev`'
const IMPORTS = {
  mjs: "import * as shoal from 'shoal'; import * as keyed from 'shoal/keyed'",
  cjs: "'use strict'; const shoal = require('shoal'); const keyed = require('shoal/keyed')",
}
const FORMATS = ['mjs', 'cjs'] as const

const readJson = async (path: string) => JSON.parse(await readFile(path, 'utf8'))

let built: BuiltPackage

/** The package gets only its own dependencies, so that it cannot find the `pg` of this repository. */
beforeAll(async () => {
  built = await BuiltPackage.make()
  const modules = join(built.home, 'node_modules')
  await rm(modules)
  for (const name of Object.keys((await readJson(join(ROOT, 'package.json'))).dependencies)) {
    await mkdir(dirname(join(modules, name)), { recursive: true })
    await symlink(join(ROOT, 'node_modules', name), join(modules, name), 'junction')
  }
})

afterAll(() => built?.remove())

it.each(FORMATS)('a program (%s) loads node:sqlite only for its first query, and prints no warning', async (format) => {
  const program = `${IMPORTS[format]}
    const isLoaded = () => process.moduleLoadList.some((name) => name.includes('sqlite'))
    const store = keyed.sqliteStore('${format}.db', 'lots')
    console.log(isLoaded())
    store.load('lamp').then(() => console.log(isLoaded()))`
  expect(await built.run(format, program)).toMatchObject({ code: 0, stdout: 'false\ntrue\n', stderr: '' })
})

it.each(FORMATS)('a program (%s) without pg gets the remedy, and can still pass a pool', async (format) => {
  const program = `${IMPORTS[format]}
    keyed.postgresStore({ query() {} }, 'lots')
    try { keyed.postgresStore('postgres://127.0.0.1/shop', 'lots') } catch (error) { console.log(error.message) }`
  const { stdout } = await built.run(format, program, { env: { NODE_PATH: '' } })
  expect(stdout).toContain("needs the package 'pg'; run 'npm install pg'")
})

it.for(FORMATS)('a program (%s) works with the oldest supported pg, and exits', async (format, { skip }) => {
  skip(MISSING !== undefined, MISSING)
  const { version } = await readJson(join(OLDEST, 'package.json'))
  expect((await readJson(join(ROOT, 'package.json'))).peerDependencies.pg).toBe(`^${version}`)
  const link = join(built.folder, 'node_modules/pg')
  await symlink(OLDEST, link, 'junction')
  onTestFinished(() => rm(link))
  // The program changes its folder, because `pg` must be found from the package.
  const program = `${IMPORTS[format]}
    process.chdir('/')
    async function main() {
      const node = await shoal.createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
      const Lots = shoal.defineService('lots', { version: '1.0.0' }, {})
      const store = keyed.postgresStore(process.env.DATABASE_URL, 'lots')
      const lots = keyed.keyedState(node, Lots, { store, timeout: 60_000 })
      await node.provide(Lots, {}, { startTimeout: 60_000 })
      for (const keys of [['a', 'b'], ['a', 'b'], ['a'], ['c']])
        await Promise.all(keys.map((key) => lots.update(key, (count = 0) => count + 1)))
      console.log(JSON.stringify(await Promise.all(['a', 'b', 'c'].map((key) => lots.get(key, { maxAge: 0 })))))
      await node.close()
    }
    main()`
  const { code, stdout, stderr } = await built.run(format, program, { env: { DATABASE_URL: await freshDatabase() } })
  expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: '[3,2,1]\n' })
  expect(stderr, 'this pg can set a lock timeout').not.toContain('lock_timeout')
})
