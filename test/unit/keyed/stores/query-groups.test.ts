/** What happens to the saves of a group that fails. `test/databases` runs the statement of a group. */
import { expect, it, vi } from 'vitest'
import { groupSaves } from '../../../../src/keyed/stores/query-groups.ts'

const ROW = { json: '1', version: 1, shape: 0, dueAt: null, alarms: null }

async function saveTwo(query: Parameters<typeof groupSaves>[1], json = '1') {
  const saveAlone = vi.fn((_key: string) => 0)
  const save = groupSaves(saveAlone, query)
  const results = await Promise.allSettled([save('a', ROW, undefined), save('b', { ...ROW, json }, undefined)])
  return { results, alone: saveAlone.mock.calls.map(([key]) => key) }
}

it.each([
  ['invalid data', '22P02'],
  ['a constraint', '23514'],
  ['a deadlock', '40P01'],
  ['a policy', '42501'],
  ['a lock timeout', '55P03'],
  ['a trigger', 'P0001'],
])('each save of a group runs alone after %s has rolled the group back', async (_, code) => {
  expect((await saveTwo(() => Promise.reject({ code }))).alone).toEqual(['a', 'b'])
})

it.each([
  ['a timeout of the driver', undefined],
  ['a reset connection', 'ECONNRESET'],
  ['a broken pipe', 'EPIPE'],
  ['an error of a pooler', '08P01'],
  ['an unknown outcome', '40003'],
  ['a shutdown of the server', '57P01'],
])('no save of a group is repeated after %s, because the group may be stored', async (_, code) => {
  const { results, alone } = await saveTwo(() => Promise.reject({ code }))
  expect(alone).toEqual([])
  expect(results).toEqual(Array(2).fill({ status: 'rejected', reason: { code } }))
})

it('only the save that a group has skipped runs alone', async () => {
  expect(await saveTwo(async () => [{ position: '2' }])).toMatchObject({
    results: [{ value: 0 }, { value: 1 }],
    alone: ['a'],
  })
})

it('a large state joins no group', async () => {
  const query = vi.fn(async () => [])
  await saveTwo(query, JSON.stringify('x'.repeat(20_000)))
  expect(query).not.toHaveBeenCalled()
})
