/**
 * Reads the marker comments that link tests to lines of a documentation page, such as `// Malla: get_nodes/1` above a
 * test. With markers, a page does not need to quote test titles, so tests can be renamed freely.
 */
import { readFileSync } from 'node:fs'
import { projectFiles } from '../project-files.js'

const root = new URL('../../../', import.meta.url)

/** Returns the text after `word` in each marker comment, across all test files. */
export function marksOf(word: string): readonly string[] {
  const comment = new RegExp(`^ *// ${word}(.+)$(?=(?:\\n *//.*)*\\n *(?:it|test|describe)\\b)`, 'gm')
  return projectFiles('test', '.test.ts')
    .flatMap((path) => [...readFileSync(new URL(path, root), 'utf8').matchAll(comment)])
    .map(([, text = '']) => text.trim())
}

export function linesOf(page: string): readonly string[] {
  return readFileSync(new URL(page, root), 'utf8').split('\n')
}
