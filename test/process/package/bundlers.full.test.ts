/**
 * Bundles applications with webpack, esbuild and Rollup, configured as in `docs/guide/runtimes.md`, and runs the bundles
 * in a folder where shoal is not installed.
 */
import { execFile } from 'node:child_process'
import { copyFile, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import commonjs from '@rollup/plugin-commonjs'
import { nodeResolve } from '@rollup/plugin-node-resolve'
import { build } from 'esbuild'
import { type Plugin, rollup } from 'rollup'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import webpack from 'webpack'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

interface Job {
  readonly entry: string
  readonly folder: string
  readonly file: string
  readonly format: 'esm' | 'cjs'
  readonly minify: boolean
  readonly external: string[]
}

const ROOT = resolve(import.meta.dirname, '../../..')
const PEERS = ['@nestjs/microservices', 'reflect-metadata', 'rxjs', 'socket.io', 'socket.io-adapter']

const BUNDLERS: Readonly<Record<string, (job: Job) => Promise<void>>> = {
  webpack: async ({ entry, folder, file, format, minify, external }) => {
    const isModule = format === 'esm'
    const config: webpack.Configuration = {
      entry,
      target: 'node26',
      mode: minify ? 'production' : 'development',
      // Minifying takes several seconds and does the same for both formats.
      optimization: { minimize: minify && !isModule },
      output: { path: folder, filename: file, module: isModule },
      externals: external,
      externalsType: isModule ? 'module' : 'commonjs',
    }
    const stats = await new Promise<webpack.Stats | undefined>((done, fail) =>
      webpack(config, (error, result) => (error ? fail(error) : done(result))),
    )
    expect([stats?.compilation.errors, stats?.compilation.warnings]).toEqual([[], []])
  },
  esbuild: async ({ entry, folder, file, format, minify, external }) => {
    const outfile = join(folder, file)
    const options = { entryPoints: [entry], outfile, format, minify, external }
    expect((await build({ ...options, bundle: true, platform: 'node' })).warnings).toEqual([])
  },
  // Rollup has no minifier of its own.
  Rollup: async ({ entry, folder, file, format, external }) => {
    // The types of the plugin describe its CommonJS build, whose default export is nested.
    const plugins = [nodeResolve({ exportConditions: ['node'] }), (commonjs as unknown as () => Plugin)()]
    const bundle = await rollup({ input: entry, external, plugins, logLevel: 'silent' })
    await bundle.write({ dir: folder, entryFileNames: file, chunkFileNames: `[name]-${file}`, format })
    await bundle.close()
  },
}

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
  for (const file of ['bundled-program.mjs', 'bundled-add-ons.mjs'])
    await copyFile(join(ROOT, 'test/support/package', file), join(built.folder, file))
})

afterAll(() => built?.remove())

const COMBINATIONS = Object.entries(BUNDLERS)
  .flatMap(
    ([name, bundle]) => (['esm', 'cjs'] as const).map((format) => ({ name, bundle, format })),
    // The other bundlers take about 20 s for each bundle.
  )
  .filter(({ name }) => IS_RELEASE_SUITE || name === 'esbuild')

describe.for(COMBINATIONS)('a bundle by $name as $format', ({ bundle, format }) => {
  /** Returns what the bundled program prints. */
  async function run(program: string, options: Pick<Job, 'minify' | 'external'>): Promise<unknown> {
    const folder = temporaryFolder()
    const file = format === 'esm' ? 'main.mjs' : 'main.cjs'
    await bundle({ entry: join(built.folder, program), folder, file, format, ...options })
    if (options.external.length > 0) await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
    // Vitest sets NODE_PATH, through which a CommonJS bundle could find packages that it lacks.
    const env = { ...process.env, NODE_PATH: '' }
    const { stdout } = await promisify(execFile)(process.execPath, [file], { cwd: folder, env, timeout: 90_000 })
    return JSON.parse(stdout)
  }

  it('runs without node_modules', async () => {
    expect(await run('bundled-program.mjs', { minify: true, external: [] })).toEqual({
      user: { id: 199, at: '1970-01-01T00:00:00.000Z', tags: ['a'] },
      streamed: [1, 2],
      failure: ['RpcError', expect.stringContaining('too far'), true],
      inherited: 'NO_METHOD',
      form: { name: 'Ada' },
      once: { ran: true, value: 'done' },
      simulated: 'simulated',
      swim: 'function',
    })
  })

  it('runs the Nest transport and the Socket.IO adapter with their peer dependencies left external', async () => {
    expect(await run('bundled-add-ons.mjs', { minify: false, external: PEERS })).toEqual({ doubled: 42, sockets: [] })
  })
})
