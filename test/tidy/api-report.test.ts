/** The API report shows only what is meant for users. `npm run check:api` verifies that the report matches the build. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { manualPages } from '../support/docs/code-blocks.js'

const REPORT = readFileSync('test/api/shoal.api.md', 'utf8')

/** Every member of these classes is public unless it is private or marked `@internal`. */
const PUBLIC_CLASSES = {
  shoal: ['MembershipFault', 'Registration', 'RpcError', 'ShoalError', 'ShoalNode', 'WaitTimeoutError'],
  testing: ['TestNetwork'],
  nestjs: ['ShoalClient', 'ShoalContext', 'ShoalRecord', 'ShoalServer'],
  swim: ['InvalidStateError', 'JoinFailedError', 'ListenFailedError', 'Swim'],
  membership: ['Keyring', 'Membership', 'Swim'],
  registry: ['HealthTracker', 'Registry', 'ServiceFeed', 'WaitList'],
  rpc: ['Load', 'Rpc'],
  // This class has no implementation. It only describes the `Headers` and `Map` objects that users pass.
  typeOnly: ['HeaderCollection'],
}

/** A declaration or member of the report, with the comment line before it. */
const DECLARATION =
  /^(?: *\/\/(.*)\n)? *(?:(?:readonly|get|static|const|function|type|interface|class) )*(\w+)[?:(< ]/gm

it('the public types refer to no internal class', () => {
  const classes = Array.from(REPORT.matchAll(/^(?:abstract )?class ([A-Za-z0-9]+)/gm), ([, name]) => name)
  expect(classes.sort()).toEqual(Object.values(PUBLIC_CLASSES).flat().sort())
})

it('the manual uses deprecated names only on the pages about upgrading', () => {
  const declarations = Array.from(REPORT.matchAll(DECLARATION), ([, comment = '', name = '']) => ({ comment, name }))
  const current = new Set(
    declarations.filter(({ comment }) => !comment.includes('@deprecated')).map(({ name }) => name),
  )
  // A name that is also a word, such as `begin`, cannot be told from prose.
  const deprecated = declarations.map(({ name }) => name).filter((name) => !current.has(name) && /.[A-Z]/.test(name))
  expect(deprecated).toEqual(expect.arrayContaining(['atLeast', 'createEdge', 'shutDown']))
  const pages = manualPages().filter((page) => !page.includes('upgrading'))
  const uses = pages.flatMap((page) => {
    const words = new Set(readFileSync(page, 'utf8').split(/\W+/))
    return deprecated.filter((name) => words.has(name)).map((name) => `${page}: ${name}`)
  })
  expect(uses).toEqual([])
})
