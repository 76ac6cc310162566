/** Each place that copies a body or a result keeps an object with a key such as "1023" small. */

import { setFlagsFromString } from 'node:v8'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { copyOf, recordOf } from '../../../src/base/index-keys.ts'
import { withOutputFields } from '../../../src/base/schemas/listed-fields.ts'
import { outputFilterOf } from '../../../src/base/schemas/listed-output.ts'
import { runOnSentForm } from '../../../src/base/schemas/sent-form.ts'
import { createGateway } from '../../../src/http/index.ts'
import { resolveInexact } from '../../../src/http/input/inexact-numbers.ts'
import { parseJson } from '../../../src/http/input/json-body.ts'
import { defineService, method } from '../../../src/index.ts'
import { frozenCopy } from '../../../src/keyed/plain-data.ts'
import { plainData } from '../../../src/nestjs/plain-data.ts'
import { BinaryCopy } from '../../../src/rpc/streams/binary-copy.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

setFlagsFromString('--allow-natives-syntax')
/** Otherwise V8 has allocated all elements up to the index, which takes 12 kB. */
const isHashTable = new Function('object', 'return %HasDictionaryElements(object)')
const row = (more = '') => JSON.parse(`{"1023":1${more}}`)
const inexact = () => parseJson('the body', Buffer.from('{"row":{"1023":1},"id":12345678901234567891}')).body

it.each<[string, () => unknown]>([
  ['a body with an inexact number', () => Object(inexact()).row],
  ['the input without that number', async () => Object(await resolveInexact(z.object({}), inexact())).row],
  ['a filtered result', () => outputFilterOf({ type: 'object', properties: { 1023: {} } })(row(',"secret":1'))],
  ['the listed fields of a result', () => withOutputFields(row(), row(), row())],
  ['a result in its JSON form', () => runOnSentForm(z.object({ a: z.string().optional() }), row(',"a":null')).sample],
  ['the payload of a Nest handler', () => plainData(row())],
  ['a state', () => frozenCopy(row(), false)],
  ['a stream item with bytes', () => new BinaryCopy(Object.assign(row(), { bytes: Buffer.of(1) })).value],
])('%s', async (_what, copy) => {
  const copied = await copy()
  expect([Object(copied)[1023], isHashTable(copied)]).toEqual([1, true])
})

it.each([
  ['a body in a union', '', '{"rows":[{"1023":1}]}'],
  ['a query without types', '?any[0][1023]=1&any[0][name]=a', '{}'],
])('%s stays a hash table', async (_what, query, body) => {
  await using net = createTestNetwork()
  const seen: unknown[] = []
  // Outgoing middleware gets the gateway's input itself, and not a copy.
  const node = await net.node({
    useOutgoing: [
      ({ args }, next) => {
        const { rows, any } = Object(args[0])
        seen.push(Object.keys((rows ?? any)[0]), isHashTable((rows ?? any)[0]))
        return next()
      },
    ],
  })
  const Row = z.union([z.object({ at: z.date().optional() }), z.object({ id: z.bigint() })])
  const input = z.object({ rows: z.array(Row).optional(), any: z.any().optional() })
  const Stock = defineService('stock', { version: '1.0.0' }, { put: method({ http: 'POST /put', input }) })
  await net.run(node.provide(Stock, { put: () => {} }))
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
  await net.run(createGateway(node, [Stock]).fetch(new Request(`http://shop.test/put${query}`, init)))
  expect(seen).toEqual([expect.arrayContaining(['1023']), true])
})

it('a copy keeps the key __proto__ as data', () => {
  const given = row(',"__proto__":{"isAdmin":true}')
  for (const copy of [copyOf(given), recordOf(Object.entries(given))])
    expect([JSON.stringify(copy), copy['isAdmin']]).toEqual([JSON.stringify(given), undefined])
})
