/**
 * Serves (`dev`) or builds (`build`) the website. Further arguments go to VitePress, for example `--port 8080`.
 * This file is plain JavaScript because it must run in a fresh clone, before anything is installed.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { npmScript } from '../scripts/npm-script.mjs'

const WEBSITE = import.meta.dirname
const ROOT = join(WEBSITE, '..')

/**
 * Runs a Node.js program, and exits with its exit code if it fails.
 * @param {string} cwd
 * @param {string[]} args
 */
function run(cwd, args) {
  const { status } = spawnSync(process.execPath, args, { cwd, stdio: 'inherit' })
  if (status !== 0) process.exit(status ?? 1)
}

/**
 * Installs the packages of the website unless those of the current lock file are already installed.
 * @param {string} npm The path of npm's own script.
 */
function installWebsite(npm) {
  const lock = readFileSync(join(WEBSITE, 'package-lock.json'), 'utf8')
  const installed = join(WEBSITE, 'node_modules/.installed-lock.json')
  if (existsSync(installed) && readFileSync(installed, 'utf8') === lock) return
  run(WEBSITE, [npm, 'ci', '--include=dev', '--no-audit', '--no-fund'])
  writeFileSync(installed, lock)
}

const npm = npmScript()
if (npm === undefined) {
  console.error('Run this script through npm: `npm run docs` or `npm run docs:build`.')
  process.exit(2)
}
// TypeDoc reads the types of the library's dependencies.
if (!existsSync(join(ROOT, 'node_modules'))) run(ROOT, [npm, 'ci', '--include=dev'])
installWebsite(npm)
run(WEBSITE, ['node_modules/typedoc/bin/typedoc'])
run(WEBSITE, ['node_modules/vitepress/bin/vitepress.js', ...process.argv.slice(2)])
