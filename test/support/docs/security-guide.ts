/** Reads and runs the code blocks of the security guide. */
import { readFileSync } from 'node:fs'
import ts from 'typescript'

const guide = readFileSync(new URL('../../../docs/guide/security.md', import.meta.url), 'utf8')

/** Returns the first code block in this language that contains `text`. */
export function findBlock(language: string, text: string): string {
  for (const [, mark, code] of guide.matchAll(/^```(\w+)\n(.*?)\n```$/gms))
    if (mark === language && code?.includes(text)) return code
  throw new Error(`the security guide has no ${language} block that contains ${text}`)
}

/**
 * Runs the code block that contains `text`, with `imported` in place of its imports, and evaluates `name` in its scope.
 */
export async function runBlock(text: string, name: string, imported: Record<string, unknown>): Promise<unknown> {
  const code = findBlock('ts', text)
  const script = code.replace(/^import .*$/gm, '').replace(/^export /gm, '')
  const body = `${ts.transpile(script, { target: ts.ScriptTarget.ESNext })}\nreturn ${name}`
  const AsyncFunction = (async () => {}).constructor as new (
    ...args: string[]
  ) => (...args: unknown[]) => Promise<unknown>
  return new AsyncFunction(...Object.keys(imported), body)(...Object.values(imported))
}
