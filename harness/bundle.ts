/** Bundles a TypeScript program into one file, so that its processes start without compiling anything. */
import { mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { build } from 'tsup'

export interface Bundle {
  /** The caller must remove this folder. `ProcessOwner.bundle()` does that automatically. */
  readonly folder: string
  readonly file: string
}

const ROOT = resolve(import.meta.dirname, '..')
/** Caches bundled code by source path, because several test files in one process use the same program. */
const codeBySource = new Map<string, string>()

/** `source` is a path from the project root. `into` is an empty folder, by default a new temporary one. */
export async function bundle(source: string, into?: string): Promise<Bundle> {
  const folder = into ?? (await mkdtemp(join(tmpdir(), 'shoal-program-')))
  const file = join(folder, 'program.mjs')
  // Windows lets every user create a junction, but not a symbolic link. Other systems ignore the type.
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const known = codeBySource.get(source)
  if (known === undefined) {
    await make(source, folder)
    codeBySource.set(source, await readFile(file, 'utf8'))
  } else await writeFile(file, known)
  return { folder, file }
}

async function make(source: string, folder: string): Promise<void> {
  await build({
    config: false,
    entry: { program: join(ROOT, source) },
    outDir: folder,
    format: ['esm'],
    outExtension: () => ({ js: '.mjs' }),
    target: 'node26',
    // These packages require modules at run time, which fails in an ESM bundle.
    external: [/^@opentelemetry/, /^@nestjs/, 'reflect-metadata', 'pg'],
    // `node:sqlite` has no name without its prefix.
    removeNodeProtocol: false,
    splitting: false,
    silent: true,
    clean: false,
  })
}
