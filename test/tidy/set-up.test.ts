/** Runs `scripts/set-up.mjs` in an empty folder, with a script in the place of npm. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'

const ROOT = join(import.meta.dirname, '../..')

/** Like npm, this script writes `.package-lock.json` last. */
const FAKE_NPM = `
const fs = require('node:fs')
console.log('fake npm', ...process.argv.slice(2))
fs.mkdirSync('node_modules/tsx', { recursive: true })
if (process.env.INTERRUPT) process.kill(process.pid, 'SIGKILL')
else fs.writeFileSync('node_modules/.package-lock.json', '{}')
`

let clone: string

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'shoal set-up '))
  cpSync(join(ROOT, 'scripts/set-up.mjs'), join(clone, 'scripts/set-up.mjs'))
  writeFileSync(join(clone, 'npm.cjs'), FAKE_NPM)
})

afterEach(() => rmSync(clone, { recursive: true, force: true }))

function setUp(variables: NodeJS.ProcessEnv = {}): SpawnSyncReturns<string> {
  // Windows ignores the case of variable names, so an inherited spelling could hide the fake npm.
  const inherited = Object.entries(process.env).filter(([name]) => name.toLowerCase() !== 'npm_execpath')
  const env = { ...Object.fromEntries(inherited), npm_execpath: join(clone, 'npm.cjs'), ...variables }
  return spawnSync(process.execPath, ['scripts/set-up.mjs'], { cwd: clone, env, encoding: 'utf8' })
}

const INSTALLS = { status: 0, stdout: '', stderr: expect.stringContaining('fake npm ci --include=dev') }

it('a fresh clone installs its development dependencies once, and prints only to stderr', () => {
  expect(setUp()).toMatchObject(INSTALLS)
  expect(setUp()).toMatchObject({ status: 0, stdout: '', stderr: '' })
})

it('an interrupted installation fails the command, and the next command installs again', () => {
  expect(setUp({ INTERRUPT: '1' })).toMatchObject({ status: 1, stderr: expect.stringContaining('did not finish') })
  expect(setUp()).toMatchObject(INSTALLS)
})

it('a clone that has only the production dependencies installs the others', () => {
  mkdirSync(join(clone, 'node_modules'))
  writeFileSync(join(clone, 'node_modules/.package-lock.json'), '{}')
  expect(setUp()).toMatchObject(INSTALLS)
})

it('the set-up runs before the tests, the demos and the benchmarks, and never when shoal is installed', () => {
  const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  const users = Object.keys(scripts).filter((name) => scripts[name].includes('scripts/set-up.mjs'))
  expect(users.sort()).toEqual(['prebench', 'predemo', 'predemo:nestjs', 'pretest'])
})
