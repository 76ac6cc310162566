/** The documentation website. Its pages are the Markdown files of the repository; see pages.ts. */
import { join } from 'node:path'
import { defineConfig, type Plugin } from 'vitepress'
import { deadLinks } from './dead-links.ts'
import { anchorOf, collectPage, collectPages, GENERATED, ROOT, sourcePages } from './pages.ts'
import { API_LINK, apiSidebar, manualSidebar } from './sidebar.ts'
import { fitTables } from './tables.ts'

/** Updates the browser when a page is edited during `npm run docs`. A new page needs a restart. */
const watchPages: Plugin = {
  name: 'watch-pages',
  configureServer({ watcher }) {
    const pages = new Map(sourcePages().map((page) => [join(ROOT, page), page]))
    watcher.add([...pages.keys()]).on('change', (file) => {
      const page = pages.get(file)
      if (page !== undefined) collectPage(page)
    })
  },
}

collectPages()

export default defineConfig({
  title: 'shoal',
  description: 'Service discovery and type-safe RPC for Node.js and TypeScript, with no broker or registry to run.',
  head: [['link', { rel: 'icon', href: '/favicon.svg' }]],
  srcDir: GENERATED,
  outDir: 'dist',
  // One shared file holds the sidebars and the list of pages, which would otherwise be copied into every page.
  metaChunk: true,
  transformPageData({ relativePath, frontmatter }) {
    if (relativePath === 'index.md') Object.assign(frontmatter, { pageClass: 'landing', aside: false })
    if (relativePath.startsWith('api/')) Object.assign(frontmatter, { pageClass: 'api', prev: false, next: false })
  },
  // The largest chunk is the search index, which the browser loads only when a search begins.
  vite: { plugins: [watchPages], build: { chunkSizeWarningLimit: 2_000 } },
  markdown: {
    anchor: { slugify: anchorOf },
    // The highlighter has no grammar for PromQL. An empty grammar shows it as plain text, without a warning.
    languages: [{ name: 'promql', scopeName: 'source.promql', patterns: [], repository: {} }],
    // In plain Markdown, braces are ordinary text. VitePress would read them as attributes or as Vue expressions.
    attrs: { disable: true },
    config(markdown) {
      markdown.renderer.rules['code_inline'] = (tokens, index) =>
        `<code v-pre>${markdown.utils.escapeHtml(tokens[index]?.content ?? '')}</code>`
      markdown.use(fitTables)
    },
  },
  themeConfig: {
    logo: '/favicon.svg',
    nav: [
      { text: 'Guide', link: '/guide/getting-started', activeMatch: '^/guide/' },
      { text: 'Reference', link: '/reference/configuration', activeMatch: '^/reference/' },
      { ...API_LINK, activeMatch: '^/api/' },
      { text: 'Changelog', link: '/changelog' },
    ],
    sidebar: { '/': manualSidebar(), '/api/': apiSidebar() },
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          // Common word endings are dropped, so that "health checking" finds "health checks".
          options: { processTerm: (term) => term.toLowerCase().replace(/(?<=\w{4})(ing|ed|es|e|(?<!s)s)$/, '') },
          searchOptions: {
            combineWith: 'AND',
            // Short words get no tolerance for typos, or "mTLS" would also find "TLS".
            fuzzy: (term) => (term.length > 5 ? 0.2 : false),
            boost: { title: 6, text: 2, titles: 1 },
            // The guide ranks first and the API last. The title of a page ranks above the headings within pages.
            boostDocument: (id, _term, section) =>
              (({ guide: 2, api: 0.5 })[String(id).split('/')[1] ?? ''] ?? 1) *
              (String(section?.['titles']) === '' ? 2 : 1),
          },
        },
      },
    },
  },
  buildEnd({ outDir }) {
    const dead = deadLinks(outDir)
    if (dead.length > 0) throw new Error(`The website has dead links:\n${dead.join('\n')}`)
  },
})
