/** Messages, comments, alert rules and examples name pages of the manual. Those pages and their sections must exist. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { anchorOf, ROOT } from '../../website/.vitepress/pages.ts'

const LINK = /\bdocs\/[\w/-]+\.md(?:#[\w-]+)?/g

function textFilesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (entry.isDirectory()) return ['node_modules', 'dist'].includes(entry.name) ? [] : textFilesIn(path)
    return /\.(ts|m?js|json|yaml|html|md)$/.test(path) ? [path] : []
  })
}

function isDead(link: string): boolean {
  const [page = '', anchor] = link.split('#')
  if (!existsSync(join(ROOT, page))) return true
  const headings = readFileSync(join(ROOT, page), 'utf8').match(/(?<=^#+ ).+/gm) ?? []
  return anchor !== undefined && !headings.map(anchorOf).includes(anchor)
}

it.each(['src', 'examples'])('every link to the manual in %s leads to an existing page and section', (folder) => {
  const links = textFilesIn(folder).flatMap((file) =>
    Array.from(readFileSync(join(ROOT, file), 'utf8').matchAll(LINK), ([link]) => ({ file, link })),
  )
  expect(links).not.toEqual([])
  expect(links.filter(({ link }) => isDead(link))).toEqual([])
})

it('counts a link to a missing page or a missing section as dead', () => {
  expect(['docs/none.md', 'docs/README.md#none', 'docs/README.md#start'].map(isDead)).toEqual([true, true, false])
})
