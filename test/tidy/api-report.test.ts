/** The API report shows only what is meant for users. `npm run check:api` verifies that the report matches the build. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

const REPORT = readFileSync('test/api/shoal.api.md', 'utf8')

/** Every member of these classes is public unless it is private or marked `@internal`. */
const PUBLIC_CLASSES = {
  shoal: ['MembershipFault', 'Registration', 'RpcError', 'ShoalError', 'ShoalNode', 'WaitTimeoutError'],
  testing: ['TestNetwork'],
  nestjs: ['ShoalClient', 'ShoalContext', 'ShoalRecord', 'ShoalServer'],
  swim: ['InvalidStateError', 'JoinFailedError', 'ListenFailedError', 'Swim'],
  // This class has no implementation. It only describes the `Headers` and `Map` objects that users pass.
  typeOnly: ['HeaderCollection'],
}

it('the public types refer to no internal class', () => {
  const classes = Array.from(REPORT.matchAll(/^(?:abstract )?class ([A-Za-z0-9]+)/gm), ([, name]) => name)
  expect(classes.sort()).toEqual(Object.values(PUBLIC_CLASSES).flat().sort())
})

it('no public name is deprecated', () => {
  expect(REPORT).not.toContain('@deprecated')
})
