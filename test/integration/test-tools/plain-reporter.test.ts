/** Runs Vitest on small temporary suites to check the summary line that other tools parse. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { temporaryFolder } from '../../support/temporary-file.ts'

const reporter = fileURLToPath(new URL('../../support/vitest/plain-reporter.ts', import.meta.url))
const vitest = fileURLToPath(new URL('../../../node_modules/vitest/vitest.mjs', import.meta.url))

it('a passing run ends with the summary line and exits with zero', () => {
  const { lastLine, status } = run({ 'a.test.ts': "it('a', () => {})\nit.skip('b', () => {})" })
  expect(lastLine).toBe('1 passed, 0 failed, 1 skipped')
  expect(status).toBe(0)
})

it('failed tests, load errors, failed hooks and unhandled errors are counted, and the run exits non-zero', () => {
  const { lastLine, status } = run({
    'a.test.ts': "it('a', () => {})\nit('b', () => { throw new Error('b') })",
    'missing.test.ts': "import './nowhere.js'\nit('c', () => {})",
    'throws.test.ts': "it('d', () => {})\nthrow new Error('at load')",
    'hook.test.ts': "describe('e', () => { beforeAll(() => { throw new Error('hook') })\nit('f', () => {}) })",
    'stray.test.ts': "it('g', async () => { Promise.reject(new Error('stray')); await new Promise(setImmediate) })",
  })
  expect(lastLine).toBe('2 passed, 5 failed, 1 skipped')
  expect(status).not.toBe(0)
})

/** Runs these files with stdout and stderr merged, as they would be in a log. */
function run(files: Readonly<Record<string, string>>): { lastLine: string | undefined; status: number | null } {
  const folder = temporaryFolder()
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  const args = [
    'run',
    '--root',
    folder,
    '--globals',
    '--no-isolate',
    '--maxWorkers=1',
    '--reporter=default',
    `--reporter=${reporter}`,
  ]
  const command = [process.execPath, vitest, ...args].map((word) => `'${word}'`).join(' ')
  const { stdout, status } = spawnSync('sh', ['-c', `${command} 2>&1`], { encoding: 'utf8', env: cleanEnv() })
  return { lastLine: stdout.trimEnd().split('\n').at(-1), status }
}

/** Returns the environment without the variables that the outer Vitest run sets for its workers. */
function cleanEnv(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(VITEST|TEST$|NODE_ENV$)/.test(name)))
}
