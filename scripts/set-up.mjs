/**
 * Installs the packages of a fresh clone before `npm test`, the demos and the benchmarks. It prints only to stderr, so
 * that `npm run -s bench -- --json` prints only JSON. This file is plain JavaScript because it runs before `tsx` exists.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '..')

/**
 * npm writes the first file last, so an interrupted installation lacks it. The second one is missing after an
 * installation without the development dependencies.
 */
const INSTALLED = ['node_modules/.package-lock.json', 'node_modules/tsx']

/**
 * `--include=dev` overrides `NODE_ENV=production`. `--ignore-scripts` skips the build, because the demos and the
 * benchmarks run the source, and the tests make their own build.
 */
const INSTALL = ['ci', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund']

if (!INSTALLED.every((path) => existsSync(join(ROOT, path)))) {
  // Windows can start the command `npm` only through a shell, so Node.js runs npm's own script.
  const npm = process.env['npm_execpath']
  if (npm === undefined) {
    console.error('Run this script through npm, as in `npm test` or `npm run demo`.')
    process.exit(2)
  }
  console.error('Installing the packages of this clone with `npm ci`. This happens only once.')
  const { status } = spawnSync(process.execPath, [npm, ...INSTALL], { cwd: ROOT, stdio: ['ignore', 2, 2] })
  if (status !== 0) {
    console.error('The installation did not finish. Repeat your command, or run `npm ci --include=dev` for details.')
    process.exit(status ?? 1)
  }
}
