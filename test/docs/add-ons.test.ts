/** The reference lists exactly the options that the add-ons accept. */
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { createGateway, setResponse } from '../../src/http/index.ts'
import { defineService, method, type ShoalNode } from '../../src/index.ts'
import { keyedState, postgresStore } from '../../src/keyed/index.ts'
import { ShoalClient, ShoalServer } from '../../src/nestjs/index.ts'
import { cronCoordinator, keepOne, runOnce } from '../../src/once/index.ts'
import { createAdapter } from '../../src/socket-io/index.ts'

const PAGE = ['adapters', 'http', 'jobs', 'keyed-state']
  .map((name) => readFileSync(new URL(`../../docs/reference/${name}.md`, import.meta.url), 'utf8'))
  .join('\n')
/** Each function rejects an unknown option before it uses the node. */
const NO_NODE = undefined as unknown as ShoalNode
const UNKNOWN = { zzz: 1 } as never
const UNKNOWN_IN_ROUTE = { route: 'GET /b', zzz: 1 } as never

/** The names in the first column of the table under a heading. */
function documentedOptions(heading: string): string[] {
  const [, rest = ''] = PAGE.split(`## ${heading}\n`)
  const [section = ''] = rest.split('\n#')
  return Array.from(section.matchAll(/^\| `(\w+)` \|/gm), ([, name = '']) => name).sort()
}

/** The error for an unknown option ends with the list of valid names. */
async function acceptedOptions(passUnknownOption: () => unknown): Promise<string[]> {
  const error = await Promise.resolve()
    .then(passUnknownOption)
    .catch((reason: unknown) => reason)
  expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', message: expect.stringContaining('zzz') })
  const [list = ''] = /\w+(?:, \w+)*$/.exec((error as Error).message) ?? []
  return list.split(', ').sort()
}

describe('the reference of the add-ons', () => {
  it.each<[string, () => unknown]>([
    ['keyedState', () => keyedState({ provide() {} } as never, defineService('a', { version: '1.0.0' }, {}), UNKNOWN)],
    ['postgresStore', () => postgresStore({ query() {} } as never, 'lots', UNKNOWN)],
    ['runOnce', () => runOnce(NO_NODE, 'id', () => {}, UNKNOWN)],
    ['cronCoordinator', () => cronCoordinator(NO_NODE, UNKNOWN)],
    ['keepOne', () => keepOne(NO_NODE, 'name', () => {}, UNKNOWN)],
    ['createGateway', () => createGateway(NO_NODE, [], UNKNOWN)],
    [
      'Routes',
      () =>
        createGateway(NO_NODE, [defineService('a', { version: '1.0.0' }, { b: method({ http: UNKNOWN_IN_ROUTE }) })]),
    ],
    ['setResponse', () => setResponse(UNKNOWN)],
    ['createAdapter', () => createAdapter(NO_NODE, UNKNOWN)],
    ['ShoalServer', () => new ShoalServer(UNKNOWN)],
    ['ShoalClient', () => new ShoalClient(UNKNOWN)],
  ])('lists every option of %s, and no other', async (heading, passUnknownOption) => {
    expect(documentedOptions(heading)).toEqual(await acceptedOptions(passUnknownOption))
  })
})
