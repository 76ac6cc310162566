/** Lets the ESM build include CommonJS packages. */
import type { Plugin } from 'esbuild'

/** Turns each `require('node:…')` of a bundled CommonJS package into an import, because ES modules have no `require`. */
export const importBuiltins: Plugin = {
  name: 'import-builtins',
  setup: (build) => {
    build.onResolve({ filter: /^node:/ }, ({ path, kind }) =>
      kind === 'require-call' ? { path, namespace: 'builtin' } : undefined,
    )
    build.onLoad({ filter: /^/, namespace: 'builtin' }, ({ path }) => ({
      contents: `import builtin from '${path}'; module.exports = builtin`,
    }))
  },
}
