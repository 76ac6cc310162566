/**
 * The last step of `npm run build`, which makes the main declarations import those of `shoal/rpc`.
 *
 * The signatures of a node use types that only `shoal/rpc` exports. A user's compiler can name those types in the
 * declarations that it emits only if the main entry point has loaded that module. This step is not a plugin, because
 * tsup has no hook that runs after the declarations are written.
 */
import { appendFileSync, readFileSync } from 'node:fs'

const IMPORTS = { 'dist/index.d.ts': './rpc/index.js', 'dist/index.d.cts': './rpc/index.cjs' }

for (const [file, target] of Object.entries(IMPORTS)) {
  if (!readFileSync(file, 'utf8').includes(target)) appendFileSync(file, `import '${target}';\n`)
}
