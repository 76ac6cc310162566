/** A markdown-it plugin that adds the markup which theme/layout.css needs to fit tables to the screen. */
import type { MarkdownRenderer } from 'vitepress'

/** Code of this length can be too wide for a column. */
const LONG_CODE = 20
/** The positions at which a long name may wrap: after an underscore, a dot, a slash or a comma within the name. */
const WRAP_POINTS = /(?<=\w[_./,])(?=\w)/

export function fitTables(markdown: MarkdownRenderer): void {
  const { escapeHtml } = markdown.utils
  markdown.core.ruler.push('fit-tables', ({ tokens }) => {
    let labels: string[] = []
    let column = 0
    for (const [index, token] of tokens.entries()) {
      const content = tokens[index + 1]?.children ?? []
      if (token.type === 'table_open') labels = []
      if (token.type === 'tr_open') column = 0
      if (token.type === 'th_open') labels.push(content.map((part) => part.content).join(''))
      if (token.type !== 'td_open') continue
      // On a phone, a row becomes a block in which each cell shows the heading of its column.
      token.attrSet('data-label', labels[column++] ?? '')
      for (const part of content) {
        if (part.type !== 'code_inline' || part.content.length < LONG_CODE) continue
        part.type = 'html_inline'
        part.content = `<code v-pre>${part.content.split(WRAP_POINTS).map(escapeHtml).join('<wbr>')}</code>`
      }
    }
  })
}
