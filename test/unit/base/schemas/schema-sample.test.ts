/** Large values, validated by real schema libraries. */
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z as z4 } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'
import { z as oldest3 } from 'zod-3-oldest'
import { z as oldest4 } from 'zod-4-oldest'
import { schemaFaults } from '../../../../src/base/schemas/schema-faults.ts'
import { runSchemaBounded } from '../../../../src/base/schemas/schema-sample.ts'
import type { StandardSchemaV1 } from '../../../../src/index.ts'

const COUNT = 12_000
const listOf = <Item>(itemOf: (index: number) => Item, length = COUNT): Item[] =>
  Array.from({ length }, (_, index) => itemOf(index))
const validRow = (id: number) => ({ id, cents: 1 })

async function check(schema: unknown, value: unknown) {
  const result = await runSchemaBounded(schema as StandardSchemaV1, value)
  const paths = schemaFaults(result.issues).map(({ path }) => path.join('.'))
  return { count: result.issues?.length ?? 0, paths, value: result.issues ? undefined : result.value }
}

const ZODS = Object.entries({ 'zod 3': z3, 'zod 3.24': oldest3, 'zod 4': z4, 'zod 4.0': oldest4 }) as [
  string,
  typeof z4,
][]
const rowsOf = (z: typeof z4) => z.object({ rows: z.array(z.object({ id: z.number(), cents: z.number() })) })
const STOPPING = Object.entries({
  'zod 4': rowsOf(z4),
  'zod mini': rowsOf(mini as never),
  valibot: v.object({ rows: v.array(v.object({ id: v.number(), cents: v.number() })) }),
  arktype: type({ rows: type({ id: 'number', cents: 'number' }).array() }),
})
const OTHERS = ZODS.filter(([name]) => name !== 'zod 4').map(([name, z]) => [name, rowsOf(z)] as const)

describe.each([...STOPPING, ...OTHERS])('with %s', (_name, schema) => {
  it('a long list of invalid items gets few issues', async () => {
    const { count, paths } = await check(schema, { rows: listOf(() => ({})) })
    expect(count).toBeLessThan(100)
    expect(paths[0]).toMatch(/^rows\.0\./)
  })

  it('a long list whose later items are invalid gets few issues, which name those items', async () => {
    const { count, paths } = await check(schema, { rows: listOf((id) => (id < 1_000 ? validRow(id) : {}), 40_000) })
    expect(count).toBeLessThan(100)
    expect(Math.min(...paths.map((path) => Number(path.split('.')[1])))).toBeGreaterThanOrEqual(1_000)
    expect(count).toBeGreaterThan(0)
  })

  it('the only invalid item of a long list is named', async () => {
    const rows = listOf((id) => (id === 7_001 ? { id, cents: 'one' } : validRow(id)))
    expect((await check(schema, { rows })).paths).toEqual(['rows.7001.cents'])
  })

  it('a short list gets all of its issues', async () => {
    expect((await check(schema, { rows: listOf(() => ({}), 300) })).count).toBe(600)
  })

  it('a valid long list is returned whole', async () => {
    expect((await check(schema, { rows: listOf(validRow) })).value).toEqual({ rows: listOf(validRow) })
  })
})

it.each(STOPPING)('%s stops early in a list that is valid wherever a sample looks', async (_name, schema) => {
  const rows = listOf((id) => (id < 8 || id % (COUNT / 16) === 0 ? validRow(id) : {}))
  const { count, paths } = await check(schema, { rows })
  expect([count <= 2, paths[0]]).toEqual([true, expect.stringMatching(/^rows\.8\./)])
})

/** Only the items that a sample takes are valid. */
const craftedOf = (valid: unknown, invalid: unknown): unknown[] =>
  listOf((id) => (id < 8 || id % (COUNT / 16) === 0 ? valid : invalid))

describe.each(ZODS.filter(([name]) => name.startsWith('zod 3')))('%s', (_name, z) => {
  const row = z.object({ id: z.number(), cents: z.number({ message: 'needs cents' }) })
  const rows = craftedOf(validRow(1), {})

  it.each([
    ['a list', z.array(row), rows],
    ['a lazy list', z.lazy(() => z.array(z.object(row.shape))), rows],
    ['a list of unions', z.array(z.union([row, z.number()])), rows],
    ['a list with an asynchronous check', z.array(row).refine(async () => true), rows],
    ['a record', z.record(z.string(), row), { ...rows }],
  ])('stops after 1,000 issues in %s that a sample does not refuse', async (_what, schema, value) => {
    const { count, paths } = await check(schema, value)
    expect([count, paths[0]]).toEqual([1_000, expect.stringMatching(/^8\b/)])
  })

  it('refuses a value although its check catches the exceptions of addIssue', async () => {
    const item = z.number().superRefine((cents, context) => {
      try {
        if (cents < 0) context.addIssue({ code: 'custom', message: 'negative' })
      } catch {}
    })
    expect((await check(z.array(item), craftedOf(1, -1))).count).toBeGreaterThanOrEqual(1_000)
  })
})

it.each([
  ['a format', z4.array(z4.email()), 'ann@shop.test', ''],
  ['a limit', z4.array(z4.object({ cents: z4.number().min(0) })), { cents: 1 }, { cents: -1 }],
  ['a refinement', z4.array(z4.number().refine((cents) => cents > 0)), 1, -1],
  ['a format of zod mini', mini.array(mini.email()), 'ann@shop.test', ''],
  ['a format in a lazy schema', z4.array(z4.lazy(() => z4.email())), 'ann@shop.test', ''],
  ['a format in a union', z4.union([z4.null(), z4.array(z4.email())]), 'ann@shop.test', ''],
])('zod 4 stops after 1,000 items that fail %s', async (_what, schema, valid, invalid) => {
  let reads = 0
  const value = craftedOf(valid, invalid)
  const get = (list: unknown[], key: string): unknown => {
    reads++
    return Reflect.get(list, key)
  }
  const result = await runSchemaBounded(schema as StandardSchemaV1, new Proxy(value, { get }), value)
  expect(result.issues?.length).toBeLessThanOrEqual(1_000)
  expect(reads).toBeLessThan(COUNT / 4)
})

it.each<[string, (isStrong: (text: string) => boolean) => z4.ZodType]>([
  ['a refinement', (isStrong) => z4.string().refine(isStrong)],
  ['a string format', (isStrong) => z4.stringFormat('password', isStrong)],
  [
    'overwrite',
    (isStrong) =>
      z4
        .string()
        .overwrite((text) => (isStrong(text) ? text : ''))
        .min(1),
  ],
])(
  '%s that counts the issues of another schema gets all of them, also after 1,000 failed checks',
  async (_, itemOf) => {
    const password = z4.string().min(8).regex(/[A-Z]/).regex(/\d/)
    await check(password, 'Abcdefgh1') // Another method uses this schema.
    const imported = z4.array(itemOf((text) => (password.safeParse(text).error?.issues.length ?? 0) <= 1))
    const { paths } = await check(
      imported,
      listOf((id) => (id === 9_001 ? 'a' : 'abcdefgh1')),
    )
    expect(paths).toEqual(['9001'])
  },
)

describe.each(ZODS)('with %s, stopping early', (_name, z) => {
  const code = z.string().min(2).regex(/^\d/)
  const letters = listOf(() => 'a', 600)
  const padding = listOf((id) => id)

  it.each([
    ['an option of a union', z.union([z.array(code), z.array(z.string())]), letters],
    ['the option of each item', z.array(z.union([code, z.literal('a')])), letters],
    ['a list with a catch value', z.array(code).catch([]), []],
    ['items with a catch value', z.array(code.catch('a')), letters],
    [
      'a schema that a transform runs',
      z.array(z.string().transform((text) => code.safeParse(text).error?.issues.length)),
      letters.map(() => 2),
    ],
  ])('accepts a valid value with 1,200 issues in %s', async (_where, list, expected) => {
    const { value } = await check(z.object({ list }), { list: letters, padding })
    expect(value).toEqual({ list: expected })
  })

  it("keeps zod's own issue for one item that fails a check inside a union", async () => {
    const list = listOf((id) => (id === 5_001 ? -1 : 1))
    const schema = z.union([z.null(), z.array(z.number().min(0))])
    expect((await check(schema, list)).paths).toEqual(
      schema.safeParse(list).error?.issues.map(({ path }) => path.join()),
    )
  })

  it("does not change the issues of the application's own use of the schema", async () => {
    await check(z.object({ list: z.array(code) }), { list: letters, padding })
    expect(code.safeParse('a').error?.issues).toHaveLength(2)
  })

  it('runs an asynchronous check once for each item, and reports its issue', async () => {
    let runs = 0
    const schema = z.object({ ids: z.array(z.number().refine(async (id) => ++runs > 0 && id !== 2)) })
    await check(schema, { ids: [0] }) // zod 3 hides that a check is asynchronous until it has run.
    runs = 0
    expect([(await check(schema, { ids: [0, 1, 2], padding })).paths, runs]).toEqual([['ids.2'], 3])
  })

  it('rejects with the error of a check that throws', async () => {
    const schema = z.object({}).refine(() => JSON.parse('{'))
    await expect(check(schema, { padding })).rejects.toThrow(SyntaxError)
  })
})

describe('a lazy schema', () => {
  const zodTree: z4.ZodType = z4.lazy(() => z4.object({ id: z4.number(), children: z4.array(zodTree).optional() }))
  const valibotTree: v.GenericSchema = v.lazy(() =>
    v.object({ id: v.number(), children: v.optional(v.array(valibotTree)) }),
  )

  it.each([
    ['zod 4', z4.array(zodTree)],
    ['valibot', v.array(valibotTree)],
  ])('of %s stops at the first issue of a large value', async (_name, schema) => {
    expect((await check(schema, craftedOf({ id: 1 }, {}))).paths).toEqual(['8.id'])
  })

  const zodRows = z4.array(z4.object({ id: z4.number() })).catch(({ issues }) => issues.length as never)
  const valibotRows = v.fallback(v.array(v.object({ id: v.number() })), (bad) => bad?.issues?.length as never)
  it.each([
    ['zod 4', z4.lazy(() => zodRows)],
    ['valibot', v.lazy(() => valibotRows)],
    ['valibot that reads its input', v.lazy((input) => (Array.isArray(input) ? valibotRows : v.never()))],
    ['valibot that is asynchronous', v.lazyAsync(async () => valibotRows)],
  ])('of %s gives all issues to a function that recovers from them', async (_name, schema) => {
    const rows = [{}, {}, { padding: listOf((id) => id) }]
    expect((await check(schema, rows)).value).toBe(3)
  })

  it('that is asynchronous is loaded only by the validation, which gets its error', async () => {
    let loads = 0
    const schema = v.lazyAsync(() => Promise.reject(new Error(`load ${++loads} has failed`)))
    await expect(check(schema, listOf(validRow))).rejects.toThrow('load 1 has failed')
  })

  it('that creates further lazy schemas without end is evaluated only a few dozen times', async () => {
    let built = 0
    const treeOf = (): z4.ZodType => {
      built++
      return z4.object({ children: z4.array(z4.lazy(treeOf)) })
    }
    const schema = z4.object({ tree: treeOf(), ids: z4.array(z4.number()) })
    const { count } = await check(schema, { tree: { children: [] }, ids: listOf((id) => id) })
    expect([count, built < 100]).toEqual([0, true])
  })
})

const counted = type({ ids: 'number[]', count: 'number' }).narrow(
  ({ ids, count }, context) =>
    ids.length === count || context.reject({ expected: 'the count', relativePath: ['count'] }),
)
it.each([
  ['a list that is too long', type({ rows: 'number[] <= 11000' }), { rows: listOf((id) => id) }, 'rows'],
  [
    'a bad item of a list with a minimum length',
    type('number[] >= 11000'),
    listOf((id) => (id === 77 ? '' : id)),
    '77',
  ],
  ['an undeclared key', type({ '+': 'reject' }), { rows: listOf((id) => id) }, 'rows'],
  ['a failed narrow', counted, { ids: listOf((id) => id), count: 1 }, 'count'],
  [
    'only the real issue beside a narrow that reads a list',
    type({ a: 'number', b: counted }),
    { a: '', b: { ids: listOf((id) => id), count: COUNT } },
    'a',
  ],
])('arktype names %s', async (_what, schema, value, path) => {
  expect((await check(schema, value)).paths).toEqual([path])
})

it('valibot names the invalid item inside a union', async () => {
  const schema = v.object({
    rows: v.union([v.null(), v.array(v.object({ cents: v.pipe(v.number(), v.minValue(0)) }))]),
  })
  const rows = listOf((id) => ({ cents: id === 5_000 ? -1 : 1 }))
  expect((await check(schema, { rows })).paths).toEqual(['rows.5000.cents'])
})

it.each([
  ['valibot', v.array(v.fallback(v.object({ a: v.number(), b: v.number() }), (bad) => bad?.issues?.length as never))],
  ['zod 4', z4.array(z4.object({ a: z4.number(), b: z4.number() }).catch(({ issues }) => issues.length as never))],
])('a function that recovers from issues gets all of them with %s', async (_name, schema) => {
  const { value } = await check(
    schema,
    listOf(() => ({})),
  )
  expect(value).toEqual(listOf(() => 2))
})

it('a cycle that the schema does not list is counted only up to the limit', async () => {
  let reads = 0
  const customer = {
    get orders() {
      reads++
      return [order]
    },
  }
  const order = { lines: listOf((id) => ({ id }), 2_000), customer }
  await check(v.object({}), order)
  expect(reads).toBeLessThan(20)
})

it('valibot validates a valid long list once, also with an asynchronous check', async () => {
  let runs = 0
  const item = v.pipeAsync(
    v.number(),
    v.checkAsync(async () => ++runs > 0),
  )
  const { count } = await check(
    v.arrayAsync(item),
    listOf((id) => id),
  )
  expect([count, runs]).toEqual([0, COUNT])
})

describe.each(ZODS)('with %s, the sample', (_name, z) => {
  const row = z.object({ id: z.number(), unit: z.string(), note: z.string() })

  it('runs no check and no transform, so each runs once for a valid value', async () => {
    const runs = { check: 0, transform: 0, list: 0 }
    const item = z
      .number()
      .refine(() => ++runs.check > 0)
      .transform(() => ++runs.transform)
    const schema = z.array(item).refine(async () => ++runs.list > 0)
    await check(schema, [])
    runs.list = 0
    const { count } = await check(
      z.array(item),
      listOf((id) => id),
    )
    expect([count, runs.check, runs.transform]).toEqual([0, COUNT, COUNT])
    expect([
      (
        await check(
          schema,
          listOf((id) => id),
        )
      ).count,
      runs.list,
    ]).toEqual([0, 1])
  })

  it('finds missing fields beside a field with a transform', async () => {
    const schema = z.array(row.extend({ id: z.string().transform(Number), name: z.string().min(1) }))
    expect(
      (
        await check(
          schema,
          listOf(() => ({ id: '1' })),
        )
      ).count,
    ).toBeLessThan(100)
  })

  it('runs no function of a default or a catch', async () => {
    const runs = { default: 0, catch: 0 }
    const cents = z
      .string()
      .transform(Number)
      .pipe(z.number())
      .catch(() => ++runs.catch)
    const schema = z.array(z.object({ number: z.number().default(() => ++runs.default), cents }))
    const { value } = await check(
      schema,
      listOf(() => ({ cents: '5' })),
    )
    expect(value).toEqual(listOf((id) => ({ number: id + 1, cents: 5 })))
    expect(runs).toEqual({ default: COUNT, catch: 0 })
  })

  it('finds missing fields beside a field with a default', async () => {
    const { count } = await check(
      z.array(row.extend({ tax: z.number().default(0) })),
      listOf(() => ({})),
    )
    expect([count > 0, count < 100]).toEqual([true, true])
  })

  it('finds items that only fail a built-in check', async () => {
    expect(
      (
        await check(
          z.array(z.string().min(1)),
          listOf(() => '', 30_000),
        )
      ).count,
    ).toBe(16)
  })

  const fillFromFirst = (rows: unknown) => (rows as object[]).map((one) => ({ unit: 'kg', note: '', ...one }))
  const count = z.string().transform(Number).pipe(z.number())
  const withDefault = count.prefault?.('1') ?? count.default('1' as never)
  const columns = listOf((index) => (index % 3 === 0 ? z.string() : z.number()), 80)
  const vector = z.union([z.array(z.number()).length(300), z.array(z.string()).length(300)])
  it.each([
    ['a transform fills its items', z.preprocess(fillFromFirst, z.array(row)), () => listOf((id) => ({ id }))],
    [
      'a transform renames its keys',
      z.array(
        z
          .record(
            z.string().transform((key) => key.toLowerCase()),
            z.any(),
          )
          .pipe(row as never),
      ),
      () => listOf((id) => ({ ID: id, Unit: 'kg', Note: '' })),
    ],
    ['a transform converts a field', z.array(z.object({ count })), () => listOf(() => ({ count: '1' }), 30_000)],
    ['a transform converts a default', z.array(z.object({ withDefault })), () => listOf(() => ({}), 30_000)],
    ['it has a minimum length', z.array(z.number()).min(30_000), () => listOf((id) => id, 30_000)],
    [
      'it has a header',
      z.tuple([z.string(), z.boolean()]).rest(z.number()),
      () => ['a', true, ...listOf((id) => id, 400_000)],
    ],
    [
      'its items are long tuples',
      z.array(z.tuple(columns as never)),
      () => listOf(() => listOf((index) => (index % 3 === 0 ? 'a' : 1), 80), 1_000),
    ],
    [
      'its items are lists of a fixed length',
      z.array(z.object({ vector })),
      () => listOf(() => ({ vector: listOf((id) => id, 300) }), 1_600),
    ],
  ])('does not refuse a valid list if %s', async (_condition, schema, make) => {
    expect((await check(schema, make())).paths).toEqual([])
  })
})
