/** Input for schemas that JSON Schema describes only in part, and form controls that send little or nothing. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type StandardSchemaV1 } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

const INFO = { title: 'Shop', version: '1.0.0' }
const Range = z.object({ total: z.object({ max: z.int() }).partial() }).partial()
const refusal = (cause: string): unknown => expect.stringMatching(new RegExp(`^400 .*${cause}`))

function contractOf(route: string, input: StandardSchemaV1) {
  return defineService('shop', { version: '1.0.0' }, { run: method({ http: { route, forms: true }, input }) })
}

/** Returns a function that sends a query string or a form, and resolves with the handler's input or the refusal. */
async function senderOf(verb: 'GET' | 'POST', input: StandardSchemaV1) {
  const contract = contractOf(`${verb} /`, input)
  const node = await net.node()
  const received: unknown[] = []
  await net.run(node.provide(contract, { run: (given: unknown) => void received.push(given) }))
  const gateway = createGateway(node, [contract])
  return async (text: string): Promise<unknown> => {
    const form = { method: verb, body: text, headers: { 'content-type': 'application/x-www-form-urlencoded' } }
    const request = verb === 'GET' ? new Request(`http://shop.test/?${text}`) : new Request('http://shop.test/', form)
    const response = await net.run(gateway.fetch(request))
    return response.ok ? received.pop() : `${response.status} ${await response.text()}`
  }
}

describe('a schema that uses more than its JSON Schema shows', () => {
  it('a union with z.unknown() receives unknown keys at any depth', async () => {
    const send = await senderOf('GET', z.object({ filter: z.union([Range.required(), z.unknown()]) }))
    expect(await send('filter[other]=1')).toEqual({ filter: { other: '1' } })
    expect(await send('filter[total][max]=1&filter[total][other]=1')).toEqual({ filter: { total: { max: 1 } } })
  })

  it('a union with z.undefined() still refuses unknown keys', async () => {
    const send = await senderOf('GET', z.object({ filter: z.union([Range, z.undefined()]) }))
    expect(await send('filter[other]=1')).toEqual(refusal('is unknown'))
  })

  it('z.preprocess receives the nested keys that it renames, and its schema stays closed elsewhere', async () => {
    const rename = (given: unknown) => ({ total: { max: Number(Object(given).total.upTo) } })
    const send = await senderOf('GET', z.object({ old: z.preprocess(rename, Range), current: Range }).partial())
    expect(await send('old[total][upTo]=5')).toEqual({ old: { total: { max: 5 } } })
    expect(await send('current[total][upTo]=5')).toEqual(refusal('is unknown'))
  })

  it('z.preprocess receives dotted names, also as an optional input', async () => {
    const expand = (given: unknown) => ({ tags: [Object(given)['tags.first'] ?? Object(given).tag] })
    const send = await senderOf('GET', z.preprocess(expand, z.object({ tags: z.array(z.string()) })).optional())
    expect(await send('tags.first=a')).toEqual({ tags: ['a'] })
    expect(await send('tag=a')).toEqual({ tags: ['a'] })
  })

  it('z.preprocess receives indexes with gaps and empty values', async () => {
    const tags = z.preprocess((given) => Object.values(Object(given)), z.array(z.string()))
    const limit = z.preprocess((given) => (given === '' ? 20 : given), z.int())
    const send = await senderOf('GET', z.object({ tags, limit: limit.optional() }))
    expect(await send('tags[1]=a&tags[5]=b&limit=')).toEqual({ tags: ['a', 'b'], limit: 20 })
  })
})

describe('forms', () => {
  it('a required object of unchecked checkboxes and empty selections is not missing', async () => {
    const alerts = z.object({ mail: z.boolean(), topics: z.array(z.string()) })
    const send = await senderOf('POST', z.object({ name: z.string(), alerts, other: alerts.optional() }))
    expect(await send('name=a')).toEqual({ name: 'a', alerts: { mail: false, topics: [] } })
  })

  it('an empty value for optional bytes is omitted', async () => {
    const send = await senderOf('POST', z.object({ photo: z.instanceof(Uint8Array).optional() }))
    expect(await send('photo=')).toEqual({})
  })

  it('the keys in field names are limited across all fields', async () => {
    const send = await senderOf('POST', z.object({}))
    const form = Array.from({ length: 200 }, (_, index) => `k${index}${'[a]'.repeat(49)}=1`).join('&')
    expect(await send(form)).toEqual({})
    expect(await send(`${form}&last=1`)).toEqual(refusal('more than 10000 keys'))
  })

  it('comma-separated lists are limited across all fields, and text with commas is not', async () => {
    const send = await senderOf('POST', z.object({ a: z.array(z.int()), b: z.array(z.int()), csv: z.string() }))
    const list = `${'1,'.repeat(5_000)}1`
    expect(await send(`a=${list}&b=${list}&csv=`)).toMatchObject({ a: { length: 5_001 }, b: { length: 5_001 } })
    expect(await send(`a=${list}&b=${list},1&csv=`)).toEqual(refusal('more than 10000 commas'))
    expect(await send(`a=1&a=2&csv=${list}${list}${list}`)).toMatchObject({ a: [1, 2] })
  })
})

describe('dates', () => {
  it('text with an impossible day or time is not read as a date', async () => {
    const send = await senderOf('GET', z.object({ at: z.union([z.date(), z.unknown()]) }))
    for (const at of ['2031-02-29', '2030-04-31', '2030-13-01', '2030-01-01T25:00Z'])
      expect(await send(`at=${at}`)).toEqual({ at })
    expect(await send('at=2032-02-29T23:00-05:00')).toEqual({ at: new Date('2032-03-01T04:00Z') })
  })
})

describe('the OpenAPI document', () => {
  it('can be written without a node, and has no internal keywords', () => {
    const contract = contractOf('POST /', z.object({ filter: z.preprocess((given) => given, Range), any: z.unknown() }))
    const document = JSON.stringify(createGateway(undefined as never, [contract]).openapi(INFO))
    expect(document).toContain('"any":{}')
    expect(document).not.toContain('x-opaque')
  })
})

it('refuses the file name that a form without enctype sends for bytes, although it is valid base64', async () => {
  const send = await senderOf('POST', z.object({ file: z.instanceof(Uint8Array).optional() }))
  expect(await send('file=README')).toEqual(refusal('multipart/form-data'))
})
