/** Runs the manual's commands that pack shoal. A small development dependency replaces the build tools. */
import { exec } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { temporaryFolder } from '../../support/temporary-file.ts'

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8')

const BUILDER = `
const fs = require('node:fs')
fs.mkdirSync('dist', { recursive: true })
fs.appendFileSync('dist/index.js', 'built')
`

it.each(['README.md', 'docs/guide/getting-started.md'])(
  'the commands of %s pack the built code with ignore-scripts=true and NODE_ENV=production',
  async (page) => {
    const folder = temporaryFolder()
    const cwd = join(folder, 'shoal')
    mkdirSync(join(folder, 'shop'))
    mkdirSync(join(cwd, 'builder'), { recursive: true })
    writeFileSync(join(cwd, 'builder/package.json'), '{}')
    writeFileSync(join(cwd, 'builder/index.js'), BUILDER)
    const { name, version, files, scripts } = JSON.parse(read('package.json'))
    scripts.build = 'node node_modules/builder'
    const devDependencies = { builder: 'file:builder' }
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name, version, files, scripts, devDependencies }))
    const env = {
      ...process.env,
      NODE_ENV: 'production',
      npm_config_ignore_scripts: 'true',
      npm_config_offline: 'true',
    }
    const run = (command: string) => promisify(exec)(command, { cwd, env })
    await run('npm install --package-lock-only')

    for (const [command] of read(page).matchAll(/^npm (ci|pack)\b.*/gm)) await run(command)

    expect(await run('tar -xzOf ../*/shoal-*.tgz package/dist/index.js')).toMatchObject({ stdout: 'built' })
  },
)
