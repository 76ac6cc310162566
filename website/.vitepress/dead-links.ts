/** VitePress checks links to pages. This check adds what it leaves out: anchors, the menus, and other kinds of files. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { filesIn } from './pages.ts'

/** Returns `page: link` for each link in the built website whose file or anchor does not exist. */
export function deadLinks(outDir: string): string[] {
  const files = new Set(filesIn(outDir).map((file) => `/${file}`))
  const paths = [...files].filter((file) => file.endsWith('.html'))
  const pages = new Map(paths.map((page) => [page, readFileSync(join(outDir, page), 'utf8')]))

  function isDead(page: string, link: string): boolean {
    if (/^[a-z]+:/.test(link)) return false
    const { pathname, hash } = new URL(link, `file://${page}`)
    const file = decodeURIComponent(pathname).replace(/\/$/, '/index.html')
    if (!files.has(file)) return true
    return hash !== '' && pages.get(file)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`) === false
  }

  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<a [^>]*?href="([^"]+)"/g)].flatMap(([, link = '']) =>
      isDead(page, link) ? [`${page}: ${link}`] : [],
    ),
  )
}
