/**
 * The documents of the production profile, and their schema. Every peer sends the same information and checks the same
 * rules, but represents IDs, dates and missing values in the way that is cheapest in its own format.
 */
import { z } from 'zod'

/** The IDs have 19 digits, so they exceed the safe integers of JavaScript. */
const ID_BASE = 1_800_000_000_000_000_001n
const DAY_MS = 86_400_000

export const ID_PATTERN = /^\d{1,19}$/
export const DATE_PATTERN = z.regexes.datetime({})

/** Each format converts a value (`id`, `date`), and has the schema of the result. `missing` stands for null. */
const FORMATS = {
  native: {
    id: (id) => id,
    date: (date) => date,
    missing: null,
    schemas: {
      id: z
        .bigint()
        .nonnegative()
        .lt(10n ** 19n),
      date: z.date(),
      orMissing: z.nullable,
    },
  },
  /** IDs and dates stay strings, so that no peer pays for converting them. */
  json: {
    id: String,
    date: (date) => date.toISOString(),
    missing: null,
    schemas: { id: z.string().regex(ID_PATTERN), date: z.string().regex(DATE_PATTERN), orMissing: z.nullable },
  },
  /** Protocol Buffers have no null. An ID is a `uint64`, which the loader presents as a string. */
  protobuf: {
    id: String,
    date: (date) => date.getTime(),
    missing: undefined,
    schemas: { id: z.string().regex(ID_PATTERN), date: z.number().int(), orMissing: z.optional },
  },
}

/** `format` is `native`, `json` or `protobuf`. */
export function orderSchema(format) {
  const { id, date, orMissing } = FORMATS[format].schemas
  const address = z.object({
    name: z.string(),
    street: z.string(),
    city: z.string(),
    postalCode: z.string(),
    country: z.string().length(2),
  })
  const item = z.object({
    sku: z.string(),
    title: z.string(),
    quantity: z.number().int().positive(),
    price: z.number().nonnegative(),
    tags: z.array(z.string()),
  })
  return z.object({
    id,
    status: z.enum(['draft', 'placed', 'paid', 'shipped']),
    createdAt: date,
    paidAt: orMissing(date),
    customer: z.object({
      id: z.string().min(1),
      name: z.string(),
      email: z.string(),
      birthDate: orMissing(date),
      isVerified: z.boolean(),
    }),
    shipping: address,
    billing: orMissing(address),
    items: z.array(item).min(1),
    currency: z.string().length(3),
    total: z.number().nonnegative(),
    note: orMissing(z.string()),
  })
}

const ENGLISH = ['Espresso cup, porcelain', 'Coffee grinder with steel burrs', 'Paper filters, pack of 100']
const GERMAN = ['Espressotasse, weiß', 'Kaffeemühle mit Stahlmahlwerk', 'Papierfilter, 100 Stück']
const JAPANESE = ['磁器のエスプレッソカップ', 'コーヒーミル', 'ペーパーフィルター 100枚']
const TAGS = ['kitchen', 'sale', 'new']

/** Half of the orders are plain ASCII. The others contain Latin-1, Cyrillic, Japanese or an emoji. */
const ORDERS = [
  { to: ['Alice Example', '12 Harbour Street', 'Bristol', 'BS1 4RN', 'GB'], currency: 'GBP', items: 16 },
  {
    to: ['Jürgen Beispiel', 'Große Straße 7', 'Köln', '50667', 'DE'],
    currency: 'EUR',
    items: 12,
    titles: GERMAN,
    born: '1958-11-02',
    note: 'Bitte zweimal klingeln und das Paket im Büro abgeben.',
  },
  { to: ['Bob Example', '400 Main Street', 'Denver', '80202', 'US'], currency: 'USD', items: 2, born: '1987-05-23' },
  { to: ['見本 花子', '中央区1丁目2-3', '大阪市', '541-0041', 'JP'], currency: 'JPY', items: 9, titles: JAPANESE },
  {
    to: ['Carol Example', '88 King Street', 'Sydney', '2000', 'AU'],
    currency: 'AUD',
    items: 34,
    note: 'Please ring twice, and leave the parcel with a neighbour if nobody is at home.',
  },
  { to: ['Иван Пример', 'улица Липа 5', 'София', '1000', 'BG'], currency: 'EUR', items: 14, born: '1994-01-30' },
  { to: ['Dan Example', '3 Mill Lane', 'Cork', 'T12 X2Y4', 'IE'], currency: 'EUR', items: 21 },
  {
    to: ['João Exemplo', 'Praça da Sé 21', 'São Paulo', '01001-000', 'BR'],
    currency: 'BRL',
    items: 6,
    born: '1969-07-20',
    note: 'É um presente 🎁',
  },
]

/** Returns eight orders, which take 2 KB on average in JSON. */
export function newOrders(format) {
  const { id, date, missing } = FORMATS[format]
  return ORDERS.map(({ to, currency, items: count, titles = ENGLISH, born, note }, n) => {
    const [name, street, city, postalCode, country] = to
    const createdAt = Date.parse('2026-03-14T09:26:53.589Z') + n * 1_234_567
    const isPaid = n % 3 !== 0
    const items = Array.from({ length: count }, (_, i) => ({
      sku: `SKU-${104_200 + n * 1_009 + i * 37}`,
      title: titles[i % titles.length],
      quantity: 1 + (i % 4),
      price: (499 + n * 10 + i * 125) / 100,
      tags: TAGS.slice(0, (n + i) % 4),
    }))
    return {
      id: id(ID_BASE + BigInt(n) * 7_919n),
      status: isPaid ? 'paid' : 'placed',
      createdAt: date(new Date(createdAt)),
      paidAt: isPaid ? date(new Date(createdAt + DAY_MS)) : missing,
      customer: {
        id: `0b9f6c1e-5d0a-4c57-9a3e-7f2d8b41c6a${n}`,
        name,
        email: `customer${n}@example.com`,
        birthDate: born === undefined ? missing : date(new Date(born)),
        isVerified: n % 4 !== 3,
      },
      shipping: { name, street, city, postalCode, country },
      billing: n % 3 === 2 ? missing : { name, street, city, postalCode, country },
      items,
      currency,
      total: Math.round(100 * items.reduce((sum, { quantity, price }) => sum + quantity * price, 0)) / 100,
      note: note ?? missing,
    }
  })
}

/** Returns orders that each break one rule, with a description of the fault. */
export function invalidOrders(format) {
  const changed = (change) => {
    const [order] = newOrders(format)
    change(order)
    return order
  }
  return [
    ['a negative quantity in its last item', changed((order) => Object.assign(order.items.at(-1), { quantity: -1 }))],
    ['an invalid date', changed((order) => Object.assign(order, { createdAt: 'yesterday' }))],
    ['no ID', changed((order) => Object.assign(order, { id: FORMATS[format].missing }))],
  ]
}
