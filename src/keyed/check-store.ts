/** Tests a store that a user has written. */
import { invalidInput } from '../base/errors.js'
import { checkedRow, type KeyedStore, type SavedRow } from './store.js'

/**
 * Rejects with INVALID_ARGUMENT, and names the rule, if a store breaks a rule of {@link KeyedStore}. Run it in a test,
 * against an empty table of your real database.
 */
export async function checkStore(store: KeyedStore): Promise<void> {
  function expect(rule: string, actual: unknown, expected: unknown): void {
    const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)]
    if (got !== wanted) throw invalidInput(`${rule}: expected ${wanted}, got ${got}`)
  }
  const alarmsAt = (time: number): string => `{"z_z":${time},"a":${time + 1}}`
  const load = async (key: string) => ((row) => (row ? checkedRow(row) : undefined))(await store.load(key))
  async function save(key: string, json: string | null, shape: number, dueAt: number | null): Promise<void> {
    const previous = await load(key)
    const alarms = json === null || dueAt === null ? null : alarmsAt(dueAt)
    const next: SavedRow = { json, version: (previous?.version ?? 0) + 1, shape, dueAt, alarms }
    const results = await Promise.all(Array.from({ length: 8 }, () => store.save(key, next, previous)))
    expect('of 8 saves against one version, exactly one must succeed', results.map(Number).sort().join(''), '00000001')
    expect('load must return the row as it was saved', await load(key), checkedRow(next))
  }
  const [json, time] = ['{"z_z":[1.5,null,"é😀"],"a":{}}', 4_000_000_000_000]
  for (const key of ['a', 'A', 'b', 'c']) {
    expect('the table must be empty, and keys must be case-sensitive', await load(key), undefined)
    await save(key, '"text"', 1, time + 1)
    await save(key, json, 2, key === 'A' ? null : time)
  }
  await save('c', null, 0, time)
  if (store.due) {
    const list = async (...args: Parameters<Required<KeyedStore>['due']>) =>
      (await store.due?.(...args))?.map(({ key, dueAt, alarms }) => [key, dueAt, alarms])
    expect('due must omit later rows', await list(time - 1, 9, undefined), [])
    expect('due must sort, obey limit, and return alarms as saved', await list(time, 1, undefined), [
      ['a', time, alarmsAt(time)],
    ])
    expect('due must obey after, and omit deleted rows', await list(time, 9, { key: 'a', dueAt: time }), [
      ['b', time, alarmsAt(time)],
    ])
  }
  if (!store.purge) return
  const deleted: SavedRow = { json: null, version: 2, shape: 0, dueAt: time, alarms: null }
  const stale = await store.save('a', { ...deleted, json, version: 3 }, deleted)
  expect('a save against a deleted row must not replace a row that has a state', Number(stale), 0)
  expect(
    'purge must remove only deleted rows that are due',
    [await store.purge(time - 1), await store.purge(time)],
    [0, 1],
  )
}
