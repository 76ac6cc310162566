/** Reads and runs the code blocks of the pages on security and certificates. */
import { readFileSync } from 'node:fs'
import ts from 'typescript'

const guides = ['guide/security', 'guide/certificates']
  .map((page) => readFileSync(new URL(`../../../docs/${page}.md`, import.meta.url), 'utf8'))
  .join('\n')

/** Returns the first code block in this language that contains `text`. */
export function findBlock(language: string, text: string): string {
  for (const [, mark, code] of guides.matchAll(/^```(\w+)\n(.*?)\n```$/gms))
    if (mark === language && code?.includes(text)) return code
  throw new Error(`the security guides have no ${language} block that contains ${text}`)
}

/** Returns the `ts` block that contains `text`. For a `diff` block, returns the block that it changes, with the changes. */
function findCode(text: string): string {
  const diff = findBlock('diff', '')
  if (!diff.includes(text)) return findBlock('ts', text)
  const changes = [...diff.matchAll(/^-(.*)\n\+(.*)$/gm)]
  let code = findBlock('ts', changes[0]?.[1] ?? '')
  for (const [, before = '', after = ''] of changes) {
    if (!code.includes(before)) throw new Error(`the diff removes a line that its code block lacks: ${before}`)
    code = code.replace(before, () => after)
  }
  return code
}

/**
 * Runs the code block that contains `text`, with `imported` in place of its imports, and evaluates `name` in its scope.
 */
export async function runBlock(text: string, name: string, imported: Record<string, unknown>): Promise<unknown> {
  const code = findCode(text)
  const script = code.replace(/^import .*$/gm, '').replace(/^export /gm, '')
  const body = `${ts.transpile(script, { target: ts.ScriptTarget.ESNext })}\nreturn ${name}`
  const AsyncFunction = (async () => {}).constructor as new (
    ...args: string[]
  ) => (...args: unknown[]) => Promise<unknown>
  return new AsyncFunction(...Object.keys(imported), body)(...Object.values(imported))
}
