/** A contract refuses the settings that would hide a failure. */
import { type } from 'arktype'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, event, method, type StandardSchemaV1, stream } from '../../../../src/index.ts'

/** The types of the libraries refuse this function, but a JavaScript program can pass it. */
const isAllowed = (async () => false) as never
const AwaitedName = v.pipeAsync(v.string(), v.checkAsync(isAllowed))

const USES: ((schema: never) => unknown)[] = [
  (input) => method({ input }),
  (args) => method({ args }),
  (output) => method({ output }),
  (input) => stream({ input }),
  (output) => stream({ output }),
  (input) => event({ input }),
  (BANNED) => defineService('forum', { version: '1.0.0', errors: { BANNED } }, {}),
]

it.each([method, stream])('timeout: 0 is refused (%#)', (define) => {
  expect(() => define({ timeout: 0 })).toThrow('timeout must be a number of ms above 0')
})

it.each<[string, StandardSchemaV1]>([
  ['a nested narrow of arktype', type({ users: type('string').narrow(isAllowed).array() })],
  ['a narrow after a pipe', type('string.trim').narrow(isAllowed)],
  ['a check of valibot', v.object({ user: v.pipe(v.string(), v.check(isAllowed)) })],
  ['a check inside pipeAsync', v.pipeAsync(v.string(), v.check(isAllowed))],
  ['a custom schema', v.custom(isAllowed)],
  ['a check after a lazy schema', v.tuple([v.lazy(() => v.string()), v.pipe(v.string(), v.check(isAllowed))])],
  ['checkAsync inside a synchronous object', v.objectAsync({ post: v.object({ user: AwaitedName as never }) })],
])('an asynchronous function is refused in %s', (_name, schema) => {
  for (const use of USES) expect(() => use(schema as never)).toThrow('asynchronous check that its library never awaits')
})

it.each<[string, StandardSchemaV1]>([
  ['a refinement of zod', z.string().refine(isAllowed)],
  ['the metadata of valibot', v.pipe(v.string(), v.metadata({ onServer: AwaitedName }))],
  ['a pipe of arktype', type('string').pipe(async (id) => ({ id }))],
  ['checkAsync of valibot', v.objectAsync({ user: AwaitedName, options: v.optional(v.any(), { async: true }) })],
])('an asynchronous function is accepted in %s', (_name, schema) => {
  for (const use of USES) expect(() => use(schema as never)).not.toThrow()
})
