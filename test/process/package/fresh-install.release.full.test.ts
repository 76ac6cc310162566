/**
 * Installs the packed package without our lock file, so that it gets the newest dependencies that `package.json` allows,
 * as it does for users. This needs the registry. `npm run test:release` builds the package first.
 */
import { execFile } from 'node:child_process'
import { copyFile, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'

const ROOT = resolve(import.meta.dirname, '../../..')

let project: string

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), 'shoal-fresh-'))
  const packed = await run(ROOT, 'npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', project)
  await writeFile(join(project, 'package.json'), '{}')
  // Without `--prefer-online`, npm could choose from a cached list of versions.
  await run(project, 'npm', 'install', '--no-audit', '--no-fund', '--prefer-online', `./${packed.trim()}`)
  await symlink(join(ROOT, 'node_modules/zod'), join(project, 'node_modules/zod'), 'junction')
  await copyFile(join(ROOT, 'test/support/package/forms-program.mjs'), join(project, 'program.mjs'))
})

afterAll(() => rm(project, { recursive: true, force: true }))

/** Returns the output of the command, or rejects with that output if the command fails. */
async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(command, args, { cwd }).catch((error) => {
    throw new Error(`${error.stdout}${error.stderr}`)
  })
  return stdout
}

// The ES modules contain some dependencies that the CommonJS modules load from `node_modules`.
it.each(['import', 'require'])('a fresh installation serves forms, uploads and calls with %s', async (loader) => {
  expect(JSON.parse(await run(project, process.execPath, 'program.mjs', loader))).toEqual({
    call: 'Hello, Ada',
    urlEncodedForm: '200 "Hello, Ada"',
    multipartForm: '200 "Hello, Ada"',
    rawUpload: '200 300000',
    formUpload: '200 300000',
    formUploadWithoutFinalLineBreak: '200 300000',
    oversizedPartHeader: expect.stringMatching(/^413 /),
  })
})
