/** The guides describe only the behaviour with the option `defaults`, so each of their examples must set it. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { manualPages } from '../support/docs/code-blocks.js'

const PAGES = manualPages().filter((page) => page === 'README.md' || page.startsWith('docs/guide/'))
/** A fenced block in any language, which may be indented in a list. */
const BLOCK = /^ *```.*?^ *```/gms
/** Examples put the option first, where readers see it. */
const CALL_WITHOUT_OPTION = /\bcreate(?:Node|Client|TestNetwork)\((?!\{\s*defaults: '1\.5').*/g

function callsWithoutOption(text: string): string[] {
  return (text.match(BLOCK) ?? []).flatMap((block) => block.match(CALL_WITHOUT_OPTION) ?? [])
}

it('every example in the README and the guides creates its nodes, clients and test networks with defaults', () => {
  const found = PAGES.flatMap((page) => {
    const text = readFileSync(new URL(`../../${page}`, import.meta.url), 'utf8')
    return callsWithoutOption(text).map((call) => `${page}: ${call}`)
  })
  expect(PAGES).toContain('docs/guide/getting-started.md')
  expect(found, "begin the options of these calls with defaults: '1.5'").toEqual([])
})

it('finds a call without the option in a code block, but not in prose', () => {
  const wrong = ["createNode({ cluster: 'shop' })", 'createClient(options)', 'createTestNetwork()']
  const right = ["createNode({ defaults: '1.5' })", "createClient({\n  defaults: '1.5',\n})"]
  const page = ['```js', ...wrong, ...right, '```', 'Call `createNode()`.', '```sh', 'npm test', '```'].join('\n')
  expect(callsWithoutOption(page)).toEqual(wrong)
})
