/**
 * Collects the pages of the website from the repository into `.generated`, and translates their links from paths in the
 * repository to paths on the website. The Markdown files therefore need no syntax that only VitePress understands.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, posix, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

export const ROOT: string = fileURLToPath(new URL('../../', import.meta.url))
export const GENERATED: string = join(ROOT, 'website/.generated')

const ROOT_PAGES: Readonly<Record<string, string>> = {
  'docs/README.md': 'index.md',
  'README.md': 'overview.md',
  'CHANGELOG.md': 'changelog.md',
  'CONTRIBUTING.md': 'contributing.md',
  'DEVELOPMENT.md': 'development.md',
  'SECURITY.md': 'security-policy.md',
  LICENSE: 'license.md',
  // This page replaces the bare list of modules that TypeDoc writes.
  'website/api.md': 'api/index.md',
}
/** Each of these folders becomes one page, with a section for each file. Its README is a page of its own. */
const EXAMPLES: Readonly<Record<string, string>> = {
  'examples/deploy': 'Deployment example files',
  'examples/monitoring': 'Monitoring example files',
  'examples/mysql-store': 'MySQL store example files',
  'examples/shop': 'Example shop files',
  'examples/socket-io': 'Socket.IO example files',
}
/** Matches fenced code, which stays as it is, or the target of a link. */
const CODE_OR_LINK = /^ *```.*?^ *```|\]\(([^)\s]+)\)/gms

const NO_SEARCH = '---\nsearch: false\n---'

/** Such a page can be linked, but is in neither the navigation nor the search of the manual. */
export function isForContributors(page: string): boolean {
  return /^(CONTRIBUTING\.md|DEVELOPMENT\.md|docs\/dependencies\.md|docs\/contributing\/|src\/)/.test(page)
}

/** The anchor that repository hosts derive from a heading, so that one link works in both places. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-')
}

export function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => statSync(join(folder, path)).isFile())
    .map((path) => path.replaceAll(sep, '/'))
    .sort()
}

/** The path on the website of a path in the repository. An unknown path is kept, and is then reported as a dead link. */
export function sitePath(path: string): string {
  const example = Object.keys(EXAMPLES).find((folder) => `${path}/`.startsWith(`${folder}/`))
  if (example === undefined)
    return ROOT_PAGES[path] ?? path.replace(/^docs\//, '').replace(/^src\/([^/]+)\/README\.md$/, 'internals/$1.md')
  const file = path.slice(example.length + 1)
  if (file === 'README.md') return `${example}/readme.md`
  if (file === '' || (existsSync(join(ROOT, path)) && statSync(join(ROOT, path)).isDirectory())) return `${example}.md`
  return `${example}.md#${anchorOf(file)}`
}

/** The Markdown files of the repository that become pages. */
export function sourcePages(): string[] {
  const docs = filesIn(join(ROOT, 'docs')).map((path) => `docs/${path}`)
  const folders = [...readdirSync(join(ROOT, 'src')).map((folder) => `src/${folder}`), ...Object.keys(EXAMPLES)]
  const readmes = folders.map((folder) => `${folder}/README.md`)
  const pages = [...docs, ...readmes].filter((path) => path.endsWith('.md') && existsSync(join(ROOT, path)))
  return [...new Set([...Object.keys(ROOT_PAGES), ...pages])]
}

/** Returns the text of a page with the links of the website. */
export function translate(page: string): string {
  const text = readFileSync(join(ROOT, page), 'utf8')
  if (page === 'LICENSE') return `# License\n\n${text}`
  return text.replace(CODE_OR_LINK, (match, link: string | undefined) => {
    if (link === undefined || /^([a-z]+:|#|\/)/.test(link)) return match
    const [target = '', anchor] = link.split('#')
    const path = sitePath(posix.join(posix.dirname(page), target))
    return `](/${path}${anchor === undefined ? '' : `#${anchor}`})`
  })
}

/** Lists the files of a folder that are in the package. The shop's folder can also hold dependencies and secrets. */
function packagedFiles(folder: string): string[] {
  const { files } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { files: string[] }
  const expand = (path: string): string[] =>
    statSync(join(ROOT, path)).isFile() ? [path] : filesIn(join(ROOT, path)).map((file) => `${path}/${file}`)
  return files
    .filter((path) => path.startsWith(folder))
    .flatMap(expand)
    .map((path) => posix.relative(folder, path))
}

function examplePage(folder: string, title: string): string {
  const files = packagedFiles(folder).filter((file) => file !== 'README.md')
  const sections = files.map((file) => {
    const language = posix.extname(file).slice(1) || (file === 'Dockerfile' ? 'dockerfile' : 'text')
    return `## ${file}\n\n\`\`\`\`${language}\n${readFileSync(join(ROOT, folder, file), 'utf8')}\`\`\`\`\n`
  })
  const introduction = `These files are in the folder \`${folder}\` of the repository and of the installed package.`
  return [NO_SEARCH, `# ${title}`, introduction, ...sections].join('\n\n')
}

function write(path: string, text: string): void {
  mkdirSync(dirname(join(GENERATED, path)), { recursive: true })
  writeFileSync(join(GENERATED, path), text)
}

export function collectPage(page: string): void {
  write(sitePath(page), isForContributors(page) ? `${NO_SEARCH}\n\n${translate(page)}` : translate(page))
}

export function collectPages(): void {
  mkdirSync(GENERATED, { recursive: true })
  // `api` holds the API reference, which TypeDoc has already written.
  for (const name of readdirSync(GENERATED)) if (name !== 'api') rmSync(join(GENERATED, name), { recursive: true })
  for (const page of sourcePages()) collectPage(page)
  for (const [folder, title] of Object.entries(EXAMPLES)) write(`${folder}.md`, examplePage(folder, title))
  cpSync(join(ROOT, 'docs/images'), join(GENERATED, 'images'), { recursive: true })
  cpSync(join(ROOT, 'website/favicon.svg'), join(GENERATED, 'public/favicon.svg'))
}
