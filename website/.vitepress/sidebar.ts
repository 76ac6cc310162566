/**
 * The sidebars are derived from the lists in docs/README.md and website/api.md, so that each page is listed in only
 * one place.
 */
import { filesIn, GENERATED, isForContributors, sitePath, sourcePages, translate } from './pages.ts'

interface Group {
  readonly text: string
  readonly collapsed: boolean
  readonly items: { text: string; link: string }[]
}

export const API_LINK = { text: 'API', link: '/api/' } as const

/** Returns a group for each section of `contents` that has a list. Throws if the lists omit a required page. */
function groupsOf(contents: string, required: readonly string[]): Group[] {
  const [, ...sections] = translate(contents).split(/^## /m)
  const groups = sections.map((section) => {
    const [title = '', ...lines] = section.split('\n')
    const links = lines
      .filter((line) => line.startsWith('* '))
      .flatMap((line) => [...line.matchAll(/\[(.+?)\]\((.+?)\)/g)])
    return { text: title.trim(), collapsed: false, items: links.map(([, text = '', link = '']) => ({ text, link })) }
  })
  const listed = new Set(groups.flatMap(({ items }) => items.map(({ link }) => link)))
  const unlisted = required.filter((page) => page !== sitePath(contents) && !listed.has(`/${page}`))
  if (unlisted.length > 0) throw new Error(`Add these pages to the lists in ${contents}: ${unlisted.join(', ')}`)
  return groups.filter(({ items }) => items.length > 0)
}

export function manualSidebar(): Group[] {
  const pages = sourcePages().filter((page) => page.startsWith('docs/') && !isForContributors(page))
  const groups = groupsOf('docs/README.md', pages.map(sitePath))
  groups.find(({ text }) => text === 'Reference')?.items.push(API_LINK)
  // VitePress also opens the group of the current page.
  return groups.map((group, index) => ({ ...group, collapsed: index > 0 }))
}

export function apiSidebar(): Group[] {
  const entryPoints = filesIn(GENERATED).filter((page) => page.startsWith('api/') && page.endsWith('/index.md'))
  return groupsOf('website/api.md', entryPoints)
}
