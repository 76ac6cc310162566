/** `checkStore` with stores that each have one mistake. */
import { expect, it } from 'vitest'
import { checkStore, type KeyedStore, memoryStore, type SavedRow } from '../../../../src/keyed/index.ts'
import type { DueRow } from '../../../../src/keyed/stores/store.ts'

/** Returns the methods that replace those of a correct store. */
type Variant = (store: Required<KeyedStore>) => Partial<KeyedStore>

function check(variant: Variant): Promise<void> {
  const store = memoryStore()
  return checkStore({ ...store, ...variant(store) })
}

function changingKeys(change: (key: string) => string): Variant {
  return ({ load, save }) => ({ load: (key) => load(change(key)), save: (key, ...rows) => save(change(key), ...rows) })
}

function changingRows(change: (row: SavedRow) => object): Variant {
  return ({ save }) => ({ save: (key, next, previous) => save(key, { ...next, ...change(next) }, previous) })
}

function changingText(change: (json: string) => string): Variant {
  return changingRows(({ json }) => ({ json: json && change(json) }))
}

function savingIf(accepts: (stored: number | undefined, previous: number | undefined) => boolean): Variant {
  return ({ load, save }) => ({
    save(key, next, previous) {
      const stored = load(key) as SavedRow | undefined
      return accepts(stored?.version, previous?.version) && save(key, next, stored)
    },
  })
}

function pagingBy(isBehind: (row: DueRow, after: Omit<DueRow, 'alarms'>) => boolean): Variant {
  return ({ due }) => ({
    async due(now, limit, after) {
      const rows = await due(now, Number.POSITIVE_INFINITY, undefined)
      return rows.filter((row) => after === undefined || isBehind(row, after)).slice(0, limit)
    },
  })
}

const readingBeforeWriting: Variant = ({ load, save }) => ({
  async save(key, next, previous) {
    const stored = await load(key)
    return stored?.version === previous?.version && save(key, next, load(key) as SavedRow | undefined)
  },
})

const keepingAlarms: Variant = ({ load, save }) => ({
  save(key, next, previous) {
    const { dueAt, alarms } = next.alarms === null ? ((load(key) as SavedRow | undefined) ?? next) : next
    return save(key, { ...next, dueAt, alarms }, previous)
  },
})

it.each<[mistake: string, rule: string, variant: Variant]>([
  ['ignores case', 'differ in case', changingKeys((key) => key.toLowerCase())],
  ['ignores accents', 'differ in accents', changingKeys((key) => key.replace('é', 'e'))],
  ['normalizes keys', 'differ in accents', changingKeys((key) => key.normalize())],
  ['ignores trailing spaces', 'trailing spaces', changingKeys((key) => key.trimEnd())],
  ['parses numeric keys', 'not as numbers', changingKeys((key) => String(Number(key) || key))],
  ['confuses emoji', 'emoji', changingKeys((key) => key.replace(/\p{Emoji_Presentation}/u, '?'))],
  ['truncates keys', '1,024 bytes', changingKeys((key) => key.slice(0, 1_023))],
  ['skips the empty key', 'empty key', ({ load }) => ({ load: (key) => (key ? load(key) : null) })],
  ['truncates states', '200 KB', changingText((json) => json.slice(0, 65_535))],
  ['reformats JSON', 'exact text', changingText((json) => json.replaceAll(':', ': '))],
  ['parses JSON', "invalid 'json'", changingText(JSON.parse)],
  ['returns versions as text', "invalid 'version'", changingRows(({ version }) => ({ version: `${version}` }))],
  ['drops the shape', 'version and shape', changingRows(() => ({ shape: 0 }))],
  ['stores a deletion as text', 'a deleted row must', changingRows(({ json }) => ({ json: `${json}` }))],
  ['returns null from save', 'save returned null', () => ({ save: () => null })],
  ['overwrites on insert', 'if the row exists', savingIf((stored, previous) => !previous || stored === previous)],
  ['ignores the version', 'version of previous', savingIf((stored, previous) => !stored === !previous)],
  ['accepts later versions', 'version of previous', savingIf((stored = 0, previous = 0) => stored <= previous)],
  ['inserts on update', 'if there is no row', savingIf((stored, previous) => !stored || stored === previous)],
  ['reads before it writes', 'atomic', readingBeforeWriting],
  ['keeps removed alarms', 'removed or moved', keepingAlarms],
  ['drops the time 0', 'due must list', changingRows(({ dueAt }) => ({ dueAt: dueAt || null }))],
  ['omits rows due exactly now', 'due must list', ({ due }) => ({ due: (now, ...page) => due(now - 1, ...page) })],
  ['ignores limit', 'up to limit', ({ due }) => ({ due: (now, _, after) => due(now, 500, after) })],
  ['ignores after', 'behind after', pagingBy(() => true)],
  ['pages by key', 'dueAt first', pagingBy((row, after) => row.dueAt >= after.dueAt && row.key > after.key)],
  ['pages by time', 'same dueAt', pagingBy((row, after) => row.dueAt > after.dueAt)],
  ['compares only versions', 'against a deleted row', savingIf((stored, previous) => stored === previous)],
  ['purges too early', 'purge must', ({ purge }) => ({ purge: (now) => purge(now + 1) })],
  ['purges nothing', 'purge must', () => ({ purge: () => 0 })],
])('checkStore names the broken rule of a store that %s', async (_, rule, variant) => {
  await expect(check(variant)).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining(rule),
  })
})

it('checkStore names the rule and keeps the cause if the database refuses a query', async () => {
  const cause = new Error('value too long')
  const refusing: Variant = ({ load }) => ({ load: (key) => (key.length > 255 ? Promise.reject(cause) : load(key)) })
  await expect(check(refusing)).rejects.toMatchObject({ cause, message: expect.stringContaining('1,024 bytes') })
})

it('checkStore accepts memoryStore, but not once it has rows', async () => {
  const store = memoryStore()
  await checkStore(store)
  await expect(checkStore(store)).rejects.toThrow('the table must be empty')
})

it('checkStore accepts a store without due and purge that compares only versions', async () => {
  const store = memoryStore()
  const { save } = savingIf((stored, previous) => stored === previous)(store)
  await expect(checkStore({ load: (key) => store.load(key) ?? null, save: save! })).resolves.toBeUndefined()
})
