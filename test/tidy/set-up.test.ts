/** Runs `scripts/set-up.mjs` in an empty folder, with a script in the place of npm. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'

const ROOT = join(import.meta.dirname, '../..')

/** Like npm, this script writes `.package-lock.json` last. */
const FAKE_NPM = `
const fs = require('node:fs')
console.log('fake npm', ...process.argv.slice(2))
fs.mkdirSync('node_modules/tsup', { recursive: true })
if (process.env.INTERRUPT) process.kill(process.pid, 'SIGKILL')
else fs.writeFileSync('node_modules/.package-lock.json', '{}')
`

let clone: string

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'shoal set-up '))
  for (const path of ['scripts', 'website/run.mjs']) cpSync(join(ROOT, path), join(clone, path), { recursive: true })
  writeFileSync(join(clone, 'npm-cli.js'), FAKE_NPM)
})

afterEach(() => rmSync(clone, { recursive: true, force: true }))

function setUp(variables: NodeJS.ProcessEnv = {}, script = 'scripts/set-up.mjs'): SpawnSyncReturns<string> {
  // Windows ignores the case of variable names, so an inherited spelling could hide the fake npm.
  const inherited = Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name))
  const env = { ...Object.fromEntries(inherited), npm_execpath: join(clone, 'npm-cli.js'), ...variables }
  return spawnSync(process.execPath, [script], { cwd: clone, env, encoding: 'utf8' })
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

describe.each(['pnpm.cjs', 'yarn.js'])('under %s', (manager) => {
  const variables = () => ({ npm_execpath: join(clone, manager), npm_lifecycle_event: 'demo' })

  it('a fresh clone names the npm command to run', () => {
    expect(setUp(variables())).toMatchObject({ status: 2, stderr: expect.stringContaining('`npm run demo`') })
  })

  it('the demo accepts the packages of this package manager, but the tests need those of npm', () => {
    mkdirSync(join(clone, 'node_modules/tsup'), { recursive: true })
    expect(setUp(variables())).toMatchObject({ status: 0, stderr: '' })
    const forTests = { ...variables(), npm_lifecycle_event: 'test' }
    expect(setUp(forTests)).toMatchObject({ status: 2, stderr: expect.stringContaining('`npm run test`') })
    expect(setUp()).toMatchObject(INSTALLS)
    expect(setUp(forTests)).toMatchObject({ status: 0, stderr: '' })
  })

  it('the website names the npm command to run', () => {
    expect(setUp(variables(), 'website/run.mjs')).toMatchObject({
      status: 2,
      stderr: expect.stringContaining('`npm run docs`'),
    })
  })
})

it('the tests, the demos and the benchmarks run the set-up without a hook, and installing shoal never runs it', () => {
  const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  const users = Object.keys(scripts).filter((name) => scripts[name].includes('scripts/set-up.mjs'))
  expect(users.sort()).toEqual(['bench', 'demo', 'demo:auction', 'demo:nestjs', 'test'])
  for (const name of users) expect(scripts[name]).toMatch(/^node scripts\/set-up\.mjs && /)
})
