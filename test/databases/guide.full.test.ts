/**
 * Compiles the code blocks of "Databases and ORMs" and of "A write that is safe to retry", and runs them on
 * PostgreSQL. The files in `programs` import the blocks. Each runs in its own process, because the ORMs keep
 * global state.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest'
import { codeBlocks } from '../support/docs/code-blocks.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { BuiltPackage } from '../support/package/built-package.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const PAGE = 'docs/guide/databases.md'
const LIBRARIES = join(import.meta.dirname, 'node_modules')
const MISSING = existsSync(LIBRARIES) ? POSTGRES_MISSING : 'needs `npm ci --prefix test/databases --include=dev`'

let built: BuiltPackage
let compilation: { status: number | null; stdout: string }

beforeAll(async () => {
  if (MISSING !== undefined) return
  built = await BuiltPackage.make()
  const modules = join(built.folder, 'node_modules')
  for (const name of await readdir(LIBRARIES)) await symlink(join(LIBRARIES, name), join(modules, name))
  await symlink(join(ROOT, 'node_modules/zod'), join(modules, 'zod'))
  await cp(join(import.meta.dirname, 'programs'), built.folder, { recursive: true })

  const guide = join(built.folder, 'guide')
  await mkdir(guide)
  for (const { at, code } of codeBlocks(PAGE, await readFile(join(ROOT, PAGE), 'utf8'))) {
    const name = /^\/\/ ([\w-]+\.ts)/.exec(code)?.[1]
    if (name === undefined) throw new Error(`${at}: begin the block with a comment that names its file.`)
    await writeFile(join(guide, name), code)
  }
  const recipe = await readFile(join(ROOT, 'docs/guide/idempotent-writes.md'), 'utf8')
  await writeFile(join(guide, 'deposits.ts'), /^\/\/ deposits\.ts.*?(?=^```)/ms.exec(recipe)![0])
  await writeFile(join(guide, 'deposits.sql'), /^CREATE TABLE.*?(?=^```)/ms.exec(recipe)![0])
  const compilerOptions = { strict: true, module: 'NodeNext', target: 'ES2023', types: ['node'], skipLibCheck: true }
  await writeFile(join(guide, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
  await writeFile(join(guide, 'package.json'), '{ "type": "module" }')
  await writeFile(join(guide, 'globals.d.ts'), "declare const node: import('shoal').ShoalNode")
  compilation = spawnSync(join(ROOT, 'node_modules/.bin/tsc'), { cwd: guide, encoding: 'utf8', timeout: 120_000 })
})

beforeEach(({ skip }) => skip(MISSING !== undefined, MISSING))

afterAll(() => built?.remove())

/** Runs a program on an empty database, and returns the comparisons that it prints. */
async function run(program: string, variables: Record<string, string> = {}): Promise<unknown[]> {
  const env = { ...variables, DATABASE_URL: await freshDatabase(), SHOAL_BIND: '127.0.0.1:0' }
  const { code, stdout, stderr } = await built.run('mjs', `import './${program}.mjs'`, { env })
  expect(code, stderr).toBe(0)
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
}

const everywhere = (result: object) => ({ local: result, remote: result })

it('the code of the guide compiles against the types of the real libraries', () => {
  expect(compilation).toMatchObject({ status: 0, stdout: '' })
})

it('the pool connects at each start, survives a lost connection, and closes at the stop', async () => {
  expect(await run('pool')).toEqual([everywhere({ before: [{ item: 'book' }], after: [{ item: 'book' }] })])
})

it('a lazy query sees only the rows of its tenant, whether it is returned or detached', async () => {
  expect(await run('tenants')).toEqual([
    everywhere({
      lists: [[{ tenant: 'a' }], [{ tenant: 'b' }]],
      withoutTenant: expect.stringContaining('The tenant is missing.'),
      remaining: [{ tenant: 'b' }],
    }),
  ])
})

it('a deposit counts once if its attempts overlap, are rolled back or come late, and reports an unknown outcome', async () => {
  expect(await run('deposits')).toEqual([
    everywhere({
      rolledBack: expect.stringContaining('does not exist'),
      overlapping: [100, 100, 100],
      reused: expect.stringContaining('belongs to another deposit'),
      next: 150,
      late: 100,
    }),
    { executed: 'maybe' },
  ])
})

const SEPARATE = {
  rollbackAfterCall: ['handler'],
  rollbackBesideSubscriber: ['subscriber'],
  commitAfterFailedSubscriber: ['caller', 'subscriber'],
  publishAfterCommit: ['caller', 'subscriber'],
  entity: { name: 'caller' },
}
const JOINED = { ...SEPARATE, rollbackAfterCall: [], rollbackBesideSubscriber: [], commitAfterFailedSubscriber: [] }
const LOCALLY_JOINED = { local: JOINED, remote: SEPARATE }

it('with MikroORM, local handlers stay out of a transaction, with or without middleware', async () => {
  expect(await run('transactions', { ORM: 'mikroOrm' })).toEqual([everywhere(SEPARATE), everywhere(SEPARATE)])
})

it('with Sequelize on cls-hooked, only the middleware keeps local handlers out of a transaction', async () => {
  expect(await run('transactions', { ORM: 'sequelize' })).toEqual([LOCALLY_JOINED, everywhere(SEPARATE)])
})

it.each([
  { driver: 'CLS_HOOKED', effect: 'join', expected: LOCALLY_JOINED },
  { driver: 'ASYNC_LOCAL_STORAGE', effect: 'stay out of', expected: everywhere(SEPARATE) },
])('with TypeORM on $driver, local handlers $effect a transaction', async ({ driver, expected }) => {
  expect(await run('transactions', { ORM: 'typeorm', STORAGE_DRIVER: driver })).toEqual([expected])
})

it('a registered Decimal keeps its class and digits as an argument and as a result', async () => {
  expect(await run('types')).toEqual([everywhere({ total: '18014398509481986.02', isDecimal: true })])
})

it('a filter with an operator of Sequelize is refused, and the toJSON of a result sees its call', async () => {
  expect(await run('mistakes')).toMatchObject([
    everywhere({ matches: 'INVALID_ARGUMENT', plainMatches: 1, profile: { seesCall: true } }),
  ])
})
