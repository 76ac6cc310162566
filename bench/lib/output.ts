/** Saves a result as JSON, HTML and Markdown files, reads saved results, and updates the results in the docs. */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { docsCharts } from '../report/docs-charts.ts'
import { DOCS_PAGES, withCurrentTables } from '../report/docs-tables.ts'
import { renderHtml } from '../report/html.ts'
import { renderMarkdown } from '../report/markdown.ts'
import { publishedJson } from '../report/published.ts'
import { parseResult, preliminaryReason, type Result } from '../report/result.ts'

const FOLDER = resolve(import.meta.dirname, '../results')
export const ROOT: string = resolve(import.meta.dirname, '../..')
const IMAGES = join(ROOT, 'docs/images')
export const PUBLISHED_FILE: string = join(IMAGES, 'bench-results.json')

/** Returns the paths of the written files, relative to the working directory. */
export async function writeResult(result: Result): Promise<string[]> {
  await mkdir(FOLDER, { recursive: true })
  const stem = join(FOLDER, result.environment.at.replaceAll(':', '-').slice(0, 19))
  return writeFiles([
    [`${stem}.json`, `${JSON.stringify(result)}\n`],
    [`${stem}.html`, renderHtml(result)],
    [`${stem}.md`, renderMarkdown(result)],
  ])
}

/** Writes each chart for which the results contain data, and returns the paths like `writeResult()`. */
export function writeDocsCharts(results: readonly Result[]): Promise<string[]> {
  return writeFiles(docsCharts(results).map(({ file, svg }) => [join(IMAGES, file), svg]))
}

/** Saves the raw result beside the charts, and derives the charts and the tables of the docs from the saved copy. */
export async function publishResult(result: Result): Promise<string[]> {
  const json = publishedJson(result)
  const published = parseResult(json, PUBLISHED_FILE)
  const files: [path: string, text: string][] = [[PUBLISHED_FILE, json]]
  for (const page of DOCS_PAGES) {
    const path = join(ROOT, page)
    files.push([path, withCurrentTables(page, await readFile(path, 'utf8'), published)])
  }
  return [...(await writeFiles(files)), ...(await writeDocsCharts([published]))]
}

async function writeFiles(files: readonly (readonly [path: string, text: string])[]): Promise<string[]> {
  for (const [file, text] of files) await writeFile(file, text)
  return files.map(([file]) => relative(process.cwd(), file))
}

/** Reads a result for the docs. Throws if the result is preliminary. */
export async function readFinalResult(file: string): Promise<Result> {
  const result = await readResult(file)
  const reason = preliminaryReason(result)
  if (reason === undefined) return result
  throw new Error(`${file} is preliminary, because ${reason}; publish a full run from an idle machine`)
}

export async function readResult(file: string): Promise<Result> {
  return parseResult(await readFile(file, 'utf8'), file)
}
