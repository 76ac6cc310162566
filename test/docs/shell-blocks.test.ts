/** Commands must work when they are pasted. zsh and cmd.exe have no comments at the prompt, and PowerShell 5.1 has no `&&`. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { manualPages } from '../support/docs/code-blocks.ts'

function shellLines(page: string): string[] {
  const blocks = readFileSync(page, 'utf8').matchAll(/^ *```(?:sh|bash|zsh|shell|console)\r?\n(.*?)^ *```/gms)
  return [...blocks].flatMap(([, code = '']) => code.split('\n'))
}

it('no shell block in the README or the manual has a comment', () => {
  const lines = manualPages().flatMap(shellLines)
  expect(lines).toContain('npm test')
  expect(lines.filter((line) => /(^|\s)#/.test(line))).toEqual([])
})

it.each(['README.md', 'docs/guide/getting-started.md'])('%s does not chain commands', (page) => {
  expect(shellLines(page).filter((line) => /&&|\|\|/.test(line))).toEqual([])
})
