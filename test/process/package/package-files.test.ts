/**
 * Checks which files are in the tarball, and their size. Its Markdown pages link only to files in the package, so that
 * they can be read where it is installed. The tests need a build.
 */
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join, posix, resolve } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, expect, it } from 'vitest'

const ROOT = resolve(import.meta.dirname, '../../..')

const UNPACKED_BYTES_MAX = 7_500_000

const ALLOWED_FILES = [
  /^(package\.json|LICENSE|(README|CHANGELOG|CONTRIBUTING|DEVELOPMENT|SECURITY)\.md)$/,
  /^dist\/.+\.(js|cjs|d\.ts|d\.cts)$/,
  /^dist\/THIRD-PARTY-LICENSES\.txt$/,
  /^docs\/.+\.(md|svg|png)$/,
  /^docs\/images\/bench-results\.json$/,
  /^examples\/(deploy|monitoring)\/(.+\.(md|ts|yaml)|Dockerfile|dashboard\.json)$/,
  /^examples\/(mysql-store|socket-io)\/[^/]+\.(md|ts)$/,
  /^examples\/shop\/(Procfile|README\.md|(package|tsconfig)\.json|(src|test)\/.+\.ts)$/,
  /^src\/[^/]+\/README\.md$/,
]

interface Page {
  readonly text: string
  readonly anchors: ReadonlySet<string>
}

let files: string[]
let unpackedBytes: number

beforeAll(async () => {
  const args = ['pack', '--dry-run', '--json', '--ignore-scripts']
  const { stdout } = await promisify(execFile)('npm', args, { cwd: ROOT, maxBuffer: 2 ** 24 })
  const [tarball] = JSON.parse(stdout)
  files = tarball.files.map(({ path }: { path: string }) => path)
  unpackedBytes = tarball.unpackedSize
})

/** Returns the anchor that GitHub generates for a heading. */
function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-')
}

async function read(path: string): Promise<Page> {
  const text = (await readFile(join(ROOT, path), 'utf8')).replace(/^```.*?^```/gms, '')
  const headings = [...text.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => anchorOf(heading))
  return { text, anchors: new Set(headings) }
}

/** Returns the links whose file is not in the package, or whose heading does not exist. */
function deadLinks(pages: ReadonlyMap<string, Page>): string[] {
  const isThere = (path: string): boolean => files.some((file) => file === path || file.startsWith(`${path}/`))
  return [...pages].flatMap(([path, { text }]) =>
    [...text.matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, link = '']) => {
      if (/^[a-z]+:/.test(link)) return []
      const [target = '', anchor] = link.split('#')
      const to = target === '' ? path : posix.join(posix.dirname(path), target)
      const isDead = !isThere(to) || (anchor !== undefined && pages.get(to)?.anchors.has(anchor) !== true)
      return isDead ? [`${path}: ${link}`] : []
    }),
  )
}

it('the package contains only built code, types, docs and examples', () => {
  expect(files).toEqual(expect.arrayContaining(['LICENSE', 'dist/index.js', 'dist/cli.js']))
  expect(files.filter((file) => !ALLOWED_FILES.some((allowed) => allowed.test(file)))).toEqual([])
})

it('the package contains the files that install and compile the shop', () => {
  expect(files).toEqual(expect.arrayContaining(['examples/shop/package.json', 'examples/shop/tsconfig.json']))
})

it('the unpacked package stays within its size budget', () => {
  expect(unpackedBytes).toBeLessThanOrEqual(UNPACKED_BYTES_MAX)
})

it('every relative link in the package points to an existing file and heading', async () => {
  const paths = files.filter((path) => path.endsWith('.md'))
  const pages = new Map(await Promise.all(paths.map(async (path) => [path, await read(path)] as const)))
  expect(paths).toEqual(expect.arrayContaining(['README.md', 'CONTRIBUTING.md', 'docs/README.md']))
  expect(deadLinks(pages)).toEqual([])

  const wrong = { text: '[a](docs/none.md) [b](docs/README.md#none) [c](test)', anchors: new Set<string>() }
  expect(deadLinks(new Map([...pages, ['WRONG.md', wrong]]))).toHaveLength(3)
})

// One character beyond Latin-1 makes V8 store the whole file with two bytes per character, and decode it more slowly.
// The build escapes such characters in strings, but not in regular expressions, where they must be written as \uXXXX.
it('has only ASCII characters in its JavaScript files', async () => {
  const found: string[] = []
  for (const file of files.filter((path) => /^dist\/.+\.c?js$/.test(path))) {
    const [excerpt] = /\P{ASCII}.{0,40}/u.exec(await readFile(join(ROOT, file), 'utf8')) ?? []
    if (excerpt !== undefined) found.push(`${file}: ${excerpt}`)
  }
  expect(found).toEqual([])
})

// Sucrase's helpers for this syntax allocate closures, which makes a call several times slower.
it('keeps optional chaining and nullish coalescing as native syntax in the CommonJS build', async () => {
  const paths = files.filter((path) => path.endsWith('.cjs'))
  const code = (await Promise.all(paths.map((path) => readFile(join(ROOT, path), 'utf8')))).join('\n')
  expect(/_optionalChain|_nullishCoalesce/.exec(code)?.[0]).toBeUndefined()
  expect(['?.', ' ?? '].filter((syntax) => !code.includes(syntax))).toEqual([])
})
