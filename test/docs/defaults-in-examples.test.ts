/** The option `defaults` has no effect, so readers must not copy it from the manual or the examples. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { manualPages } from '../support/docs/code-blocks.js'
import { projectFiles } from '../support/project-files.js'

it('no page of the manual and no example sets the option defaults', () => {
  const files = [...manualPages(), ...projectFiles('examples', '.ts'), ...projectFiles('examples', '.md')]
  const setsOption = (path: string): boolean =>
    /\bdefaults: ['"]/.test(readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8'))
  expect(files).toEqual(expect.arrayContaining(['docs/guide/getting-started.md', 'examples/deploy/server.ts']))
  expect(files.filter(setsOption)).toEqual([])
})
