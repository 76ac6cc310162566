/** Evaluates a code block of a guide, so that a test runs what readers copy. */
import { readFileSync } from 'node:fs'
import { transformSync } from 'esbuild'

/** Returns the text from `start` to the end of its code block. */
export function recipeText(guide: string, start: string): string {
  const page = readFileSync(new URL(`../../../docs/guide/${guide}.md`, import.meta.url), 'utf8')
  const from = page.indexOf(start)
  if (from === -1) throw new Error(`${guide}.md does not contain '${start}'`)
  return page.slice(from, page.indexOf('```', from))
}

// biome-ignore lint/suspicious/noExplicitAny: another test checks the types of the code blocks
type Unchecked = any

/** Runs TypeScript with the variables of `scope` in place of its imports. Returns the value of the expression `result`. */
export function runCode(text: string, result: string, scope: object = {}): Unchecked {
  const { code } = transformSync(text.replace(/^import .*|^export (\{.*)?/gm, ''), { loader: 'ts' })
  return new Function(...Object.keys(scope), `'use strict'; ${code}; return ${result}`)(...Object.values(scope))
}

/** Like `runCode`, for the text that `recipeText` returns. */
export function runRecipe(guide: string, start: string, result: string, scope: object = {}): Unchecked {
  return runCode(recipeText(guide, start), result, scope)
}
