/** Checks the tables of the README and of docs/benchmarks.md against the committed raw results. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { PUBLISHED_FILE, ROOT, readFinalResult } from '../lib/output.js'
import { DOCS_PAGES, withCurrentTables } from '../report/docs-tables.js'

it.each(DOCS_PAGES)('the tables of %s show the medians of the committed results', async (page) => {
  const text = readFileSync(join(ROOT, page), 'utf8')
  expect(text).toBe(withCurrentTables(page, text, await readFinalResult(PUBLISHED_FILE)))
})
