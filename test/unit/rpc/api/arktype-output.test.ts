/** Which fields of a result, a stream item and a typed error reach the caller if their schema is from arktype. */
import { scope, type } from 'arktype'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method, type StandardSchemaV1, stream } from '../../../../src/index.ts'
import { checkOutput } from '../../../../src/rpc/api/schemas.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

declare const Temporal: Record<'Instant' | 'Duration', new (value: bigint | number) => object>

const Id = type({ id: 'number' })
const Tree = scope({ tree: { id: 'number', 'next?': 'tree' } }).export().tree
const id = { id: 1 }
const row = Object.freeze({ id: 1, secret: 'hash' })

class Model {
  values = row
  get id(): number {
    return this.values.id
  }
  toJSON(): object {
    return this.values
  }
}

async function received(schema: StandardSchemaV1, value: unknown) {
  await using net = createTestNetwork()
  const methods = { get: method({ output: schema }), list: stream({ output: schema }), add: method() }
  const Users = defineService('users', { version: '1.0.0', errors: { TAKEN: schema } }, methods)
  const [provider, caller] = [await net.node(), await net.node()]
  await provider.provide(Users, {
    get: () => value,
    async *list() {
      yield value
    },
    add: () => Promise.reject(Users.errors.TAKEN(value)),
  })
  await net.settled()
  const users = caller.stub(Users)
  return {
    result: await net.run(users.get()),
    item: (await net.run(users.list().next())).value,
    data: await net.run(users.add().catch((error) => error.remote.data)),
  }
}

it.each<[string, StandardSchemaV1, unknown, unknown]>([
  ['an object', Id, row, id],
  ['nested lists', type({ rows: Id.array() }), { rows: [row], total: 1 }, { rows: [id] }],
  ['a recursive type', Tree, { ...row, next: row }, { id: 1, next: id }],
  ['a model with getters', Id, new Model(), id],
  ['an error', type({ message: 'string' }), new Error('no', { cause: row }), { message: 'no' }],
  [
    'the member of a union that a literal selects',
    type({ ok: 'true', id: 'number' }).or({ ok: 'false', secret: 'string' }),
    { ...row, ok: true },
    { id: 1, ok: true },
  ],
  ['a union whose other member requires a literal', Id.or({ role: "'admin'", secret: 'string' }), row, id],
  ['a union whose other member requires a field', Id.or({ adminId: 'number', secret: 'string' }), row, id],
  ['a union with an open member', Id.or({ kind: "'raw'", '[string]': 'unknown' }), row, id],
  ['a union with a record of other values', Id.or({ '[string]': 'string' }), row, id],
  [
    'a union with a nested literal',
    type({ meta: { ok: 'true' }, id: 'number' }).or({ meta: { ok: 'false' }, secret: 'string' }),
    { ...row, meta: { ok: true } },
    { id: 1, meta: { ok: true } },
  ],
  [
    'a union that null selects',
    type({ error: 'null', id: 'number' }).or({ error: 'string', secret: 'string' }),
    { ...row, error: null },
    { id: 1, error: null },
  ],
  [
    'a union that a date selects',
    type({ end: 'Date', id: 'number' }).or({ end: 'null', secret: 'string' }),
    { ...row, end: new Date(0) },
    { id: 1, end: new Date(0) },
  ],
  [
    'both members of a union, of which one has an undefined literal',
    Id.or({ role: "'admin' | undefined", name: 'string' }),
    { ...row, role: undefined, name: 'a' },
    { id: 1, role: undefined, name: 'a' },
  ],
  [
    'both members of a union, of which one has a set and any object',
    Id.or({ tags: 'Set', more: 'object' }),
    { ...row, tags: new Set([1]), more: [1] },
    { id: 1, tags: new Set([1]), more: [1] },
  ],
  [
    'a union whose literal toJSON hides',
    type({ kind: "'user'", id: 'number' }).or({ kind: "'admin'", secret: 'string' }),
    Object.assign(new Model(), { kind: 'user' }),
    id,
  ],
  ['each position of a tuple', type([Id, 'unknown']), [row, row], [id, row]],
  ['the rest of a tuple', type(['...', Id.array(), 'unknown']), [row, row, row], [id, id, row]],
  ['a union of tuples', type(["'user'", Id]).or(["'raw'", 'unknown']), ['user', row], ['user', id]],
  ['a union with a class', Id.or('Error'), row, id],
  ['a union with an excluded field', type({ a: Id }).or({ b: Id, 'a?': 'never' }), { a: row }, { a: id }],
  [
    'an object beside a class with a constraint',
    type({ owner: Id, 'error?': type('Error').and({ code: 'string' }) }),
    { owner: row },
    { owner: id },
  ],
  [
    'an object with a pattern for keys',
    type({ id: 'number', '[/^x-/]': Id }),
    { ...row, 'x-a': row },
    { id: 1, 'x-a': id },
  ],
  ['a record with a constraint on its keys', type({ '[string > 3]': Id }), { long: row }, { long: id }],
  [
    'a declared field of an open object',
    type({ owner: Id, '[string]': 'unknown' }),
    { owner: row, more: row },
    { owner: id, more: row },
  ],
])('the caller gets only the declared fields of %s', async (_name, schema, value, expected) => {
  expect(await received(schema, value)).toStrictEqual({ result: expected, item: expected, data: expected })
})

it.each<[string, StandardSchemaV1, unknown, unknown]>([
  ['spreads its input', Id.pipe((user) => ({ ...user, url: '/' })), row, { id: 1, url: '/' }],
  [
    'spreads a model whose toJSON hides that field',
    Id.pipe((user) => ({ ...user, url: '/' })),
    Object.assign(Object.create({ toJSON: () => id }), row),
    { id: 1, url: '/' },
  ],
  ['loads a row for a second schema', type('number').pipe(() => row, Id), 1, id],
])('the caller gets no undeclared field from a pipe that %s', async (_name, schema, value, expected) => {
  const { result, item } = await received(schema, value)
  expect([result, item]).toEqual([expected, expected])
})

const User = type({ 'email?': 'string', address: { street: 'string' } })
const userModel = (): object =>
  modelOf((fields) => fields, { email: 'ada@example.com', address: { street: 'Main', code: 1 }, pin: '0000' })

it.each<[string, (user: typeof User.infer) => unknown]>([
  ['masks a field', (user) => Object.assign(user, { email: '***' })],
  ['deletes a field', (user) => Reflect.deleteProperty(user, 'email')],
  ['masks a nested field', (user) => Object.assign(user.address, { street: '***' })],
])('a call fails if a pipe %s of a model in place, and the remedy sends the change', async (_name, change) => {
  const piped = User.pipe((user) => {
    change(user)
    return user
  })
  await expect(received(piped, userModel())).rejects.toThrow(/changed a model.*\.pipe\(fn\)\.to\(/)
  const { result } = await received(piped.to(User), userModel())
  const expected = { email: 'ada@example.com', address: { street: 'Main' } }
  change(expected)
  expect(result).toEqual(expected)
})

it('a pipe can put an unchanged model into its result', async () => {
  const { result } = await received(
    User.pipe((user) => ({ user })),
    userModel(),
  )
  expect(result).toEqual({ user: { email: 'ada@example.com', address: { street: 'Main' } } })
})

const Parsed = type({ id: 'string.numeric.parse' }).to({ id: 'number', 'name?': 'string' })
const [unparsed, parsed] = [
  { ...row, id: '1', name: 'a' },
  { id: 1, name: 'a' },
]

it.each<[string, StandardSchemaV1, unknown, unknown]>([
  ['at the root', Parsed, unparsed, parsed],
  ['in a list', type({ all: Parsed.or('null').array() }), { all: [unparsed, null] }, { all: [parsed, null] }],
  [
    'in a union',
    type({ ok: 'true', user: Parsed }).or({ ok: 'false', user: { secret: 'string' } }),
    { ok: true, user: unparsed },
    { ok: true, user: parsed },
  ],
])('a field that only the second schema of a pipe declares arrives %s', async (_name, schema, value, expected) => {
  const { result, item } = await received(schema, value)
  expect([result, item]).toEqual([expected, expected])
})

it('a schema without morphs reads a result only once beside arktype, and does not copy it', () => {
  let reads = 0
  const rows = [Object.defineProperty({}, 'id', { get: () => ++reads, enumerable: true })]
  const schema = Id.array()
  schema(rows)
  const ofArktype = reads
  expect(checkOutput(schema, rows, () => new Error())).toBe(rows)
  expect(reads).toBe(2 * ofArktype + 1)
})

it('a morph in a recursive type returns no undeclared field', async () => {
  const owner = type('number').pipe(() => row, Id)
  const { list } = scope({ entry: { owner, 'rest?': 'list' }, list: { 'next?': 'entry' } }).export()
  expect((await received(list, { next: { owner: 1 } })).result).toEqual({ next: { owner: id } })
})

const Account = type({ card: type('string').pipe((card) => `*${card.slice(-2)}`), role: 'string = "user"' })
const account = { card: '*34', role: 'user' }
const modelOf = (toJSON: (fields: Record<string, unknown>) => object, fields: object = { card: '1234' }): object =>
  Object.assign(
    Object.create({
      toJSON() {
        return { ...toJSON({ ...this }), secret: 'hash' }
      },
    }),
    fields,
  )
const copied = modelOf((fields) => fields)

it.each<[string, StandardSchemaV1, unknown, unknown]>([
  ['copies its fields', Account, copied, account],
  ['is nested', type({ all: Account.array() }), { all: [copied] }, { all: [account] }],
  [
    'converts the models inside',
    type({ all: Account.array() }),
    modelOf((fields) => JSON.parse(JSON.stringify(fields)), { all: [copied] }),
    { all: [account] },
  ],
  ['hides the converted field', Account, modelOf(({ card, ...rest }) => rest), { role: 'user' }],
  [
    'masks the converted field',
    Account,
    modelOf(({ card }) => ({ card: `${String(card).slice(0, -1)}#` })),
    { card: '*3#' },
  ],
  [
    'masks a list that a pipe shortens',
    type({ cards: type('string[]').pipe((cards) => cards.slice(0, 1)) }),
    modelOf(({ cards }) => ({ cards: (cards as string[]).map((card) => `*${card.at(-1)}`) }), { cards: ['12', '34'] }),
    { cards: ['*2'] },
  ],
  [
    'filters a list whose items a morph masks',
    type({ all: Account.array() }),
    modelOf(({ all }) => ({ all: (all as object[]).slice(1) }), { all: [{ card: '0000' }, { card: '1234' }] }),
    { all: [account] },
  ],
  [
    'is lost in a pipe that spreads the model',
    type({ card: 'string' }).pipe((row) => ({ ...row, paid: true })),
    modelOf((fields) => fields, { card: '1234', pin: '0000' }),
    { card: '1234', paid: true },
  ],
])('morphs and defaults apply to a model whose toJSON %s', async (_name, schema, value, expected) => {
  const { result, item } = await received(schema, value)
  expect([result, item]).toEqual([expected, expected])
})

it.each<[string, StandardSchemaV1, unknown]>([
  ['an instance in a union', Id.or('Map'), new Map([['a', row]])],
  ['a key with a constraint beside a declared field', type({ id: 'number', '[string > 3]': 'string' }), row],
  ['a nested zod schema without a JSON Schema', type({ a: z.object({ at: z.date() }) }), { a: { at: new Date(0) } }],
  ['a tuple with a last element', type(['...', Id.array(), { total: 'bigint' }]), [id, { total: 1n }]],
])('%s arrives whole', async (_name, schema, value) => {
  expect(await received(schema, value)).toEqual({ result: value, item: value, data: value })
})

it('Temporal values arrive whole beside a field that is removed', async () => {
  const [at, span] = [new Temporal.Instant(1n), new Temporal.Duration(2)]
  const schema = type({ at: type.instanceOf(Temporal.Instant), span: { years: 'number' } })
  for (const each of Object.values(await received(schema, { ...row, at, span }))) {
    expect(each).toEqual({ at: expect.any(Temporal.Instant), span: expect.any(Temporal.Duration) })
    expect(JSON.stringify(each)).toBe(JSON.stringify({ at, span }))
  }
})

it.each<[string, StandardSchemaV1]>([
  ['cannot convert it', type({ at: type('Date').and({ zone: 'string' }) })],
  ['is too old', { '~standard': { version: 1, vendor: 'arktype', validate: (value) => ({ value }) } }],
])('a contract refuses a schema whose fields are unknown because arktype %s', (_name, schema) => {
  const problem = /has no JSON Schema.*use arktype 2\.1\.28 or later/
  expect(() => method({ output: schema })).toThrow(problem)
  expect(() => stream({ output: schema })).toThrow(problem)
  expect(() => defineService('users', { version: '1.0.0', errors: { TAKEN: schema } }, {})).toThrow(problem)
  expect(() => method({ input: schema })).not.toThrow()
})

const Spread = Id.pipe((user) => ({ ...user, url: '/' }))

it.each<[string, StandardSchemaV1]>([
  ['is nested', type({ user: Spread })],
  [
    'is in a recursive type',
    scope({ entry: { user: Spread, 'rest?': 'list' }, list: { 'next?': 'entry' } }).export().list,
  ],
  ['takes a nested list', type({ users: Id.array().pipe((users) => users.map((user) => ({ ...user }))) })],
  ['surrounds another morph', Account.pipe((row) => ({ ...row }))],
])('a contract refuses an output whose pipe could spread a whole model, because the pipe %s', (_name, schema) => {
  const problem = /could send the undeclared fields of a model.*\.pipe\(fn\)\.to\(/
  expect(() => method({ output: schema })).toThrow(problem)
  expect(() => stream({ output: schema })).toThrow(problem)
  // No morph runs on the data of a typed error.
  expect(() => defineService('users', { version: '1.0.0', errors: { TAKEN: schema } }, {})).not.toThrow()
  expect(() => method({ input: schema })).not.toThrow()
})

it('a nested pipe that describes its result sends no undeclared field of a model that it spreads', async () => {
  const schema = type({ user: Spread.to({ id: 'number', url: 'string' }) })
  const { result } = await received(schema, { user: modelOf((fields) => fields, row) })
  expect(result).toEqual({ user: { id: 1, url: '/' } })
})

it('calls toJSON about twice as often for a chain of models that is twice as long', async () => {
  let calls = 0
  const toJSON = (fields: object): object => {
    calls++
    return fields
  }
  const chain = (id: number): object => modelOf(toJSON, id === 1 ? { id } : { id, parent: chain(id - 1) })
  const callsFor = async (length: number): Promise<number> => {
    calls = 0
    await received(type({ id: 'number', 'parent?': 'this' }), chain(length))
    return calls
  }
  expect(await callsFor(12)).toBeLessThan(3 * (await callsFor(6)))
})
