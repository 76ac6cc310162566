/**
 * Runs the applications of `examples/nestjs` in a user's project, with the two latest major versions of Nest. `npm run
 * test:full` builds the package first.
 */
import { execFile } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const EXAMPLE = join(ROOT, 'examples/nestjs')
const OPTIONS =
  '--experimentalDecorators --strict --module nodenext --target es2022 --types node --skipLibCheck --rewriteRelativeImportExtensions'

/** Returns the output of the command, or rejects with that output if the command fails. */
async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(command, args, { cwd }).catch((error) => {
    throw new Error(`${error.stdout}${error.stderr}`)
  })
  return stdout
}

// The other tests of the transport use Nest 12.
it.each(IS_RELEASE_SUITE ? [11, 12] : [11])(
  'answers every request with Nest %i while one instance of each service is killed',
  async (major) => {
    const project = temporaryFolder()
    const packed = await run(ROOT, 'npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', project)
    await writeFile(join(project, 'package.json'), '{ "type": "module" }')
    const nest = ['common', 'core', 'microservices', 'platform-express'].map((name) => `@nestjs/${name}@${major}`)
    const others = ['reflect-metadata@0.2', 'rxjs@7', '@types/node@26']
    const quiet = ['--no-audit', '--no-fund', '--prefer-offline']
    await run(project, 'npm', 'install', ...quiet, `./${packed.trim()}`, ...nest, ...others)

    const files = (await readdir(EXAMPLE)).filter((name) => name.endsWith('.ts'))
    for (const name of files) {
      const text = await readFile(join(EXAMPLE, name), 'utf8')
      const source = text
        .replaceAll('../../src/index.ts', 'shoal')
        .replaceAll('../../src/nestjs/index.ts', 'shoal/nestjs')
      await writeFile(join(project, name), source)
    }
    await run(project, join(ROOT, 'node_modules/.bin/tsc'), ...OPTIONS.split(' '), ...files)
    const output = await run(project, 'node', 'demo.js')
    process.stdout.write(`Nest ${major}: ${output}`)
    expect(output).toContain(' 0 failed')

    const server = "new (require('shoal/nestjs').ShoalServer)({ node: {} })"
    await run(project, 'node', '--input-type=commonjs', '--eval', server)
  },
)
