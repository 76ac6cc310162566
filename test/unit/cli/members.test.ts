/** Tests the sort order and the filters of the `members` command. */
import { expect, it } from 'vitest'
import { type MemberFilter, showMembers } from '../../../src/cli/commands/members.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { goneMembers, memberNamed } from '../../support/cli/cli-fixtures.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

const members = [
  ...goneMembers(300),
  memberNamed('web-2', 'suspect', { role: 'web', zone: 'b' }),
  memberNamed('web-1', 'alive', { role: 'web', zone: 'a', racks: '1,2' }),
  memberNamed('db-1', 'alive', { role: 'db', zone: 'a', key: 'YQ==' }),
]

function show(filter: MemberFilter, json = false): { names: string[]; note: string | undefined } {
  const screen = recordingScreen()
  const client = { members, source: { name: 'db-1', address: 'there' } } as unknown as ClusterClient
  showMembers(client, screen, { json, now: 0, ...filter })
  const names = json
    ? JSON.parse(screen.printed[0] ?? '').members.map(({ name }: { name: string }) => name)
    : screen.printed.slice(1).map((line) => line.split(' ')[0])
  return { names, note: screen.notes[0] }
}

it('lists live members before 300 former members, and suggests a filter', () => {
  for (const json of [false, true])
    expect(show({}, json).names.slice(0, 4)).toEqual(['db-1', 'web-1', 'web-2', 'a-job-0'])
  expect(show({}).note).toMatch(/^2 alive, 1 suspect, 100 left, 200 dead, .*--state alive,suspect/)
})

it.each<[MemberFilter, string[]]>([
  [{ states: ['alive'], tags: ['role=web'] }, ['web-1']],
  [{ states: ['Alive, suspect'], tags: ['role=web'] }, ['web-1', 'web-2']],
  [{ states: ['suspect', 'alive'] }, ['db-1', 'web-1', 'web-2']],
  [{ tags: ['role=web', 'zone=a'] }, ['web-1']],
  [{ tags: ['role=web,zone=b'] }, ['web-2']],
  [{ tags: ['role=web', 'role=db', 'zone=a'] }, ['db-1', 'web-1']],
  [{ tags: ['racks=1,2'] }, ['web-1']],
  [{ tags: ['key=YQ=='] }, ['db-1']],
  [{ tags: ['racks'] }, ['web-1']],
  [{ tags: ['constructor'] }, []],
])('the filter %j matches %j', (filter, names) => {
  for (const json of [false, true]) expect(show(filter, json).names).toEqual(names)
})

it('reports how many members a filter hides, and rejects an invalid filter', () => {
  expect(show({ states: ['failed'] }).note).toBe('200 dead, 103 filtered out, as seen by db-1 at there')
  expect(show({ tags: ['role=wbe'] }).note).toMatch(/^none of 303 matches the filter/)
  expect(() => show({ states: ['alvie'] })).toThrow("--state takes alive, suspect, left, dead; got 'alvie'")
  expect(() => show({ tags: ['=web'] })).toThrow("--tag takes name=value, such as role=web; got '=web'")
})
