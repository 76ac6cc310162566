/** JSON bodies are understood exactly, or refused with their cause. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { method } from '../../../../src/index.ts'
import { bodyGateway, JSON_BODY } from '../../../support/http/http-bodies.ts'

const ANY = method({ http: 'POST /', input: z.looseObject({}) })

describe('numbers', () => {
  it('an integer that a double would round is refused, and named', async () => {
    const { post } = await bodyGateway(ANY)
    for (const digits of ['9007199254740993', '-9007199254740993', '12345678901234567890123']) {
      const outcome = await post(`{"note":"a \\" b \\\\","ids":[1,{"id":${digits}}]}`, JSON_BODY)
      expect(outcome).toMatchObject({ status: 400, detail: expect.stringContaining(digits), input: undefined })
    }
  })

  it('a number that would become Infinity is refused', async () => {
    const { post } = await bodyGateway(ANY)
    expect(await post('{"a":1e999}', JSON_BODY)).toMatchObject({ status: 400, input: undefined })
  })

  it('large floats, exact integers and digits in strings are accepted', async () => {
    const { post } = await bodyGateway(ANY)
    const sent = {
      a: [2 ** 53, 2 ** 60, 6.02214076e23, 1.2345678901234567e300],
      b: 'a " 9007199254740993',
      c: 0.1 + 0.2,
    }
    expect((await post(JSON.stringify(sent), JSON_BODY)).input).toEqual(sent)
  })

  const ID = '9007199254740993'
  const Item = z.object({ n: z.int() })
  const Kinds = z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('a') }),
    z.object({ kind: z.literal('b'), id: z.number() }),
  ])
  const send = async (input: z.ZodType, body: string, path?: string) =>
    (await bodyGateway(method({ http: 'POST /', input }), {}, true)).post(body, JSON_BODY, path)

  it.each<[string, z.ZodType, string, unknown]>([
    ['a field', Item, `{"n":1,"id":${ID},"far":1e999}`, { n: 1 }],
    ['an object', Item, `{"n":1,"user":{"ids":[${ID}]}}`, { n: 1 }],
    ['a field of a list item', z.array(Item), `[{"n":1,"id":${ID}}]`, [{ n: 1 }]],
    ['a field of a set item', z.set(Item), `[{"n":1,"id":${ID}}]`, new Set([{ n: 1 }])],
    ['a field of another union branch', Kinds, `{"kind":"a","id":${ID}}`, { kind: 'a' }],
    ['a field, asynchronously', Item.refine(async () => true), `{"n":1,"id":${ID}}`, { n: 1 }],
  ])('a 64-bit integer is accepted if the schema drops it with %s', async (_what, input, body, expected) => {
    expect((await send(input, body)).input).toEqual(expected)
  })

  it('a schema that modifies its input does so only once if the body has a dropped 64-bit integer', async () => {
    const input = z.preprocess((given: { n: number }) => Object.assign(given, { n: given.n * 100 }), Item)
    expect((await send(input, `{"n":1,"id":${ID}}`)).input).toEqual({ n: 100 })
  })

  it('a 64-bit integer is refused on a route that accepts any input', async () => {
    const { post } = await bodyGateway(method({ http: 'POST /', input: z.unknown() }))
    expect(await post(`{"a":[${ID}]}`, JSON_BODY)).toMatchObject({ status: 400, input: undefined })
  })

  it.each<[string, z.ZodType, string, string?]>([
    ['a number', z.object({ id: z.number() }), `{"other":1${ID},"id":${ID}}`],
    ['the whole input', z.number(), ID],
    ['an item of a set', z.set(z.number()), `[${ID}]`],
    ['a coerced string', z.object({ id: z.coerce.string() }), `{"id":${ID}}`],
    ['a part of an unknown value', z.object({ user: z.unknown() }), `{"user":{"ids":[${ID}]}}`],
    ['the source of another field', z.preprocess(({ id }: { id: number }) => ({ n: id % 10 }), Item), `{"id":${ID}}`],
    ['a field of the branch that the query selects', Kinds, `{"id":${ID}}`, '/?kind=b'],
  ])('a 64-bit integer is refused if the schema uses it as %s', async (_what, input, body, path) => {
    const detail = expect.stringContaining(`'${ID}'`)
    expect(await send(input, body, path)).toMatchObject({ status: 400, detail, input: undefined })
  })
})

describe('headers', () => {
  it('the media type and the encoding may be spelled in any case, and with parameters', async () => {
    const { post } = await bodyGateway(ANY)
    const headers = {
      'content-type': 'Application/Merge-Patch+JSON\t; Charset="UTF-8"',
      'content-encoding': 'Identity',
    }
    expect((await post('\ufeff{"a":"é"}', headers)).input).toEqual({ a: 'é' })
  })

  it.each([
    ['media type', 'text/xml', { 'content-type': 'text/xml' }],
    ['charset', 'iso-8859-1', { 'content-type': 'application/json; charset=iso-8859-1' }],
    ['Content-Encoding', 'zstd', { ...JSON_BODY, 'content-encoding': 'zstd' }],
  ])('an unsupported %s is refused by name', async (_header, name, headers) => {
    const { post } = await bodyGateway(ANY)
    const outcome = await post(Buffer.from('{"a":"é"}', 'latin1'), headers)
    expect(outcome).toMatchObject({ status: 415, detail: expect.stringContaining(`'${name}'`) })
  })

  it('a compressed upload is refused, and the response names the accepted encoding', async () => {
    const { post } = await bodyGateway(method({ http: 'POST /', input: z.unknown(), upload: true }))
    const { status, headers } = await post('abc', { 'content-encoding': 'gzip' })
    expect([status, headers.get('accept-encoding')]).toEqual([415, 'identity'])
  })
})
