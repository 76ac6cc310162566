/** Plugins that import a file as a string, for the page of `shoal ui`. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build as bundle, type Plugin } from 'esbuild'
import type { VitestPluginContext } from 'vitest/node'

/**
 * Loads `./script.js?bundle` as the text of a browser script with all its imports. The page of `shoal ui` inlines that
 * text, so Node.js never runs it. The tests use this object as a Vite plugin.
 */
export const browserScript = {
  name: 'browser-script',
  /** Vitest's cache would miss a change in a file that the script imports. */
  configureVitest({ defineCacheKeyGenerator }: VitestPluginContext): void {
    defineCacheKeyGenerator(({ id }) => (id.endsWith('?bundle') ? false : undefined))
  },
  async load(path: string): Promise<string | undefined> {
    if (!path.endsWith('?bundle')) return undefined
    const entryPoints = [path.replace(/\?bundle$/, '')]
    const { outputFiles } = await bundle({
      entryPoints,
      bundle: true,
      format: 'esm',
      minify: true,
      legalComments: 'none',
      write: false,
    })
    return `export default ${JSON.stringify(outputFiles[0]?.text)}`
  },
}

/** `import text from './file?raw'`, as Vite has it, puts the text of a file into the build. So does `?bundle`. */
export const rawText: Plugin = {
  name: 'raw-text',
  setup: (build) => {
    // The path keeps its suffix, so that tsup's own plugin for style sheets ignores the file.
    build.onResolve({ filter: /\?(raw|bundle)$/ }, ({ path, resolveDir }) => ({
      path: join(resolveDir, path),
      namespace: 'raw',
    }))
    build.onLoad({ filter: /\?raw$/, namespace: 'raw' }, async ({ path }) => ({
      contents: await readFile(path.replace(/\?raw$/, ''), 'utf8'),
      loader: 'text',
    }))
    build.onLoad({ filter: /\?bundle$/, namespace: 'raw' }, async ({ path }) => ({
      contents: (await browserScript.load(path)) ?? '',
    }))
  },
}
