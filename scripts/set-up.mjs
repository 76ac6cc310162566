/**
 * Installs the packages of a fresh clone before `npm test`, the demos and the benchmarks. It prints only to stderr, so
 * that `npm run -s bench -- --json` prints only JSON.
 * The scripts of `package.json` run this file themselves, because `ignore-scripts=true` skips hooks such as `pretest`.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { npmScript } from './npm-script.mjs'

const ROOT = join(import.meta.dirname, '..')

/**
 * `--include=dev` overrides `NODE_ENV=production`. `--ignore-scripts` skips the build, because the demos and the
 * benchmarks run the source, and the tests make their own build.
 */
const INSTALL = ['ci', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund']

const npm = npmScript()
const script = process.env['npm_lifecycle_event'] ?? 'test'

/** `tsup` is missing after an installation without the development dependencies. */
const required = ['node_modules/tsup']
// Only npm writes this file. npm writes it last, so an interrupted installation lacks it. The demos and the benchmarks
// accept the packages of pnpm and Yarn, but the tests need npm's folder layout and the `overrides` of `package.json`.
if (npm !== undefined || script === 'test') required.push('node_modules/.package-lock.json')

if (!required.every((path) => existsSync(join(ROOT, path)))) {
  if (npm === undefined) {
    console.error(
      `This clone needs npm to install its packages. Run \`npm run ${script}\`, which runs \`npm ci\` first.`,
    )
    process.exit(2)
  }
  console.error('Installing the packages of this clone with `npm ci`. This happens only once.')
  const { status } = spawnSync(process.execPath, [npm, ...INSTALL], { cwd: ROOT, stdio: ['ignore', 2, 2] })
  if (status !== 0) {
    console.error('The installation did not finish. Repeat your command, or run `npm ci --include=dev` for details.')
    process.exit(status ?? 1)
  }
}
