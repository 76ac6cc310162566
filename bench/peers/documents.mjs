/**
 * Generates JSON documents with the traits of real APIs, in one kind for each trait. Every process generates the same
 * documents. Six kinds have many different keys or shapes, which is hard for a codec that caches them.
 */

const DOCUMENTS_PER_KIND = 600
const NOUNS = 'account amount billing branch comment customer invoice label owner payment review shipping'.split(' ')
const SUFFIXES = 'at code count details enabled id method name reason status type url'.split(' ')
const TEXTS = ['active', 'pending', 'eur', 'Ada Lovelace', 'The parcel was left at the front desk on Monday.']

let state = 1
let uniqueIds = 0

/** Returns a pseudo-random integer from `min` to `max`, with Park and Miller's generator. */
function integer(min, max) {
  state = (state * 48_271) % 2_147_483_647
  return min + (state % (max - min + 1))
}

function pick(items) {
  return items[integer(0, items.length - 1)]
}

function listOf(length, newItem) {
  return Array.from({ length }, () => newItem())
}

function newId() {
  return `id_${integer(1e8, 2e9).toString(36)}${integer(1e8, 2e9).toString(36)}`
}

/** The counter guarantees that a process never returns an ID twice. */
function newUniqueId() {
  return `id_${integer(1e8, 2e9).toString(36)}${(uniqueIds++).toString(36).padStart(6, '0')}`
}

/** Half of the fields are strings. */
const FIELD_VALUES = [
  newId,
  () => (integer(1, 100) === 1 ? 'Zoë Müller' : pick(TEXTS)),
  () => `https://api.example.com/v1/${pick(NOUNS)}/${integer(1, 1e6)}`,
  () => new Date(integer(1.7e9, 1.8e9) * 1_000).toISOString(),
  () => integer(0, 100),
  () => integer(0, 1e7),
  () => pick([true, false]),
  () => pick([null, null, pick(TEXTS)]),
]

/** Returns a function that creates records of a new type. The first key is `id`. Half of the records omit an optional key. */
function newType(keys, { nounsPerKey = 1, optionalKeys = 0 } = {}) {
  const fields = new Map([['id', newId]])
  while (fields.size < keys) {
    const words = [...listOf(nounsPerKey, () => pick(NOUNS)), pick(SUFFIXES)]
    fields.set(words.join('_'), pick(FIELD_VALUES))
  }
  const optional = new Set()
  while (optional.size < optionalKeys) optional.add(integer(1, keys - 1))
  return () => {
    const present = [...fields].filter((_, i) => !optional.has(i) || pick([true, false]))
    return Object.fromEntries(present.map(([key, newValue]) => [key, newValue()]))
  }
}

/** Returns a function that creates a document with `count` records, each of a random type. */
function recordsOf(count, types) {
  return () => ({ id: newId(), data: listOf(count, () => pick(types)()) })
}

/** Returns a function that creates a document with 20 to 40 small records, each under a key from `newKey`. */
function recordsKeyedBy(newKey) {
  const newRecord = newType(3)
  return () => Object.fromEntries(listOf(integer(20, 40), () => [newKey(), newRecord()]))
}

/** The documents of this kind are sent only once. Each call of `newDocuments()` returns documents with other keys. */
export const UNIQUE_KIND = 'Objects keyed by unique IDs'

/** Each function defines the types of a kind, and returns a function that creates one document. */
const KINDS = {
  'Records with 30 to 100 keys': () => {
    const types = [30, 40, 50, 60, 70, 80, 90, 100].map((keys) => newType(keys))
    return recordsOf(2, types)
  },
  'Long keys': () => {
    const types = listOf(8, () => newType(integer(10, 25), { nounsPerKey: 4 }))
    return recordsOf(4, types)
  },
  '300 record types': () => {
    const types = listOf(300, () => newType(integer(5, 25), { nounsPerKey: 2 }))
    return recordsOf(6, types)
  },
  'Optional fields': () => {
    const types = listOf(8, () => newType(integer(15, 25), { optionalKeys: 8 }))
    return recordsOf(6, types)
  },
  'Objects keyed by IDs': () => recordsKeyedBy(newId),
  [UNIQUE_KIND]: () => recordsKeyedBy(newUniqueId),
  'Table rows': () => recordsOf(15, [newType(8)]),
  'Arrays of numbers': () => () => ({
    id: newId(),
    counts: listOf(250, () => integer(0, 10_000)),
    readings: listOf(250, () => integer(0, 1e7) / 1_000),
  }),
}

export const DOCUMENT_KINDS = Object.keys(KINDS)

/** The documents pass through `JSON.parse`, so that V8 represents them like the responses of an API. */
export function newDocuments(kind) {
  state = 1
  return listOf(DOCUMENTS_PER_KIND, KINDS[kind]()).map((document) => JSON.parse(JSON.stringify(document)))
}
