/** Collects the license notices that the package must include. */
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

/** The packages whose code is copied into `dist`. Their licenses require a copy of their notices. */
const BUNDLED = [
  '@dagrejs/dagre',
  '@dagrejs/graphlib',
  '@fastify/busboy',
  '@msgpack/msgpack',
  'content-disposition',
  'content-type',
  'dotenv',
  'is-network-error',
  'p-retry',
  'semver',
]

/** Writes the notices of all bundled packages to one file in `dist`. */
export async function writeLicenses(): Promise<void> {
  const notices = BUNDLED.map(async (name) => {
    const folder = join('node_modules', name)
    const file = (await readdir(folder)).find((each) => /^license/i.test(each)) ?? 'LICENSE'
    return `${name}\n\n${await readFile(join(folder, file), 'utf8')}`
  })
  await writeFile('dist/THIRD-PARTY-LICENSES.txt', (await Promise.all(notices)).join('\n---\n\n'))
}
