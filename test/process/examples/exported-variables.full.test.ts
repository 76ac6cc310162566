/** The clusters that the demos and the benchmarks start ignore the `SHOAL_*` variables of the user's shell. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'

const ROOT = join(import.meta.dirname, '../../..')

/** A node that reads either `SHOAL_*` variable fails to start. */
const EXPORTED = { SHOAL_RPC_BIND: '127.0.0.1:invalid', SHOAL_KEYS: 'invalid', NODE_ENV: 'production' }

/** Runs an npm script, and returns its output. Rejects if the script fails. */
async function runScript(name: string, ...args: string[]): Promise<string> {
  const options = { cwd: ROOT, env: { ...process.env, ...EXPORTED }, timeout: 300_000 }
  const { stdout } = await promisify(execFile)('npm', ['run', '--silent', name, '--', ...args], options)
  return stdout
}

it.each(['demo', 'demo:nestjs'])('npm run %s ignores exported variables', async (name) => {
  expect(await runScript(name)).toContain(' succeeded, 0 failed')
})

it('a benchmark that starts its own cluster ignores exported variables', async () => {
  const result = JSON.parse(await runScript('bench', 'sizing', '--quick', '--json'))
  expect(result).toMatchObject({ complete: true, misses: [] })
  expect(result.figures).not.toEqual([])
})
