/** A JSON part of a multipart form is parsed or refused, and a file reaches only a field that takes a file. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { method } from '../../../../src/index.ts'
import { bodyGateway, MULTIPART, multipart, part } from '../../../support/http/http-bodies.ts'

const FileHead = z.object({ name: z.string(), type: z.string() })
const UploadedFile = FileHead.extend({ bytes: z.instanceof(Uint8Array) })
const Options = z.object({ isPrivate: z.boolean().default(false) })
const JSON_TYPE = 'Content-Type: application/json'
const PHOTO = part('name="photo"; filename="a.png"', 'abc', 'Content-Type: image/png')
const blob = (json: string) => part('name="a"; filename="blob"', json, JSON_TYPE)
const text = (json: string) => part('name="a"', json, JSON_TYPE)
const refusal = (cause: string) => ({ status: 400, detail: expect.stringContaining(cause), input: undefined })

async function send(fields: z.ZodRawShape, parts: string[], isUpload = false) {
  const input = z.object(fields)
  const definition = isUpload ? method({ http: 'POST /', input, upload: true }) : method({ http: 'POST /', input })
  const { post } = await bodyGateway(definition, { forms: true })
  return post(multipart(...parts), MULTIPART)
}

describe.each([
  ['a Blob', blob],
  ['a part without a file name', text],
])('JSON in %s', (_kind, json) => {
  it.each<[string, z.ZodType, string[], unknown]>([
    ['an object with defaults', Options, ['{"isPrivate":true}'], { isPrivate: true }],
    ['an object with a name', z.object({ name: z.string() }), ['{"name":"Lamp"}'], { name: 'Lamp' }],
    ['an object with a number of bytes', z.object({ bytes: z.int() }), ['{"bytes":1}'], { bytes: 1 }],
    ['a record', z.record(z.string(), z.unknown()), ['{"b":1}'], { b: 1 }],
    ['a list', z.array(z.string()), ['["b","c"]'], ['b', 'c']],
    ['one item', z.array(Options), ['{"isPrivate":true}'], [{ isPrivate: true }]],
    ['several items', z.array(Options), ['{"isPrivate":true}', '{}'], [{ isPrivate: true }, { isPrivate: false }]],
    ['a string', z.string(), ['"b"'], 'b'],
    ['null', z.string().nullable(), ['null'], null],
    ['a date', z.object({ at: z.date() }), ['{"at":"1970-01-01"}'], { at: new Date(0) }],
    ['an object with a dropped 64-bit integer', Options, ['{"id":9007199254740993}'], { isPrivate: false }],
  ])('is parsed as %s, also before the file of an upload', async (_what, a, contents, expected) => {
    for (const isUpload of [false, true])
      expect((await send({ a }, [...contents.map(json), PHOTO], isUpload)).input).toEqual({ a: expected })
  })

  it.each([
    ['{"id":', "'a' is not valid JSON"],
    ['{"id":9007199254740993}', '9007199254740993'],
    ['{"__proto__":{}}', '__proto__'],
  ])('is refused if it is %s', async (content, cause) => {
    expect(await send({ a: z.object({ id: z.number().optional() }) }, [json(content)])).toMatchObject(refusal(cause))
  })

  it('is refused if the schema would drop the whole part', async () => {
    expect(await send({ isPrivate: z.boolean() }, [json('{"isPrivate":true}')])).toMatchObject(refusal('isPrivate'))
  })

  it('is refused beside a plain value with the same name', async () => {
    const outcome = await send({ a: z.array(z.string()) }, [json('"b"'), part('name="a"', 'c')])
    expect(outcome).toMatchObject(refusal('both'))
  })
})

it('a JSON file stays a file in a field that takes files or any value', async () => {
  const file = { name: 'blob', type: 'application/json', bytes: Buffer.from('{') }
  for (const [a, expected] of [
    [UploadedFile, file],
    [z.array(UploadedFile), [file]],
    [z.instanceof(Uint8Array), file.bytes],
    [z.unknown(), file],
  ] as const)
    expect((await send({ a }, [blob('{')])).input).toEqual({ a: expected })
  for (const fields of [{ a: FileHead }, { a: z.unknown() }, {}] as z.ZodRawShape[])
    expect((await send(fields, [blob('{')], true)).bytes).toEqual(file.bytes)
})

it('JSON text stays text for a schema that parses the text itself', async () => {
  const parse = (given: unknown): unknown => JSON.parse(given as string)
  for (const a of [z.string().transform(parse), z.preprocess(parse, Options)])
    expect((await send({ a }, [text('{"isPrivate":true}')])).input).toEqual({ a: { isPrivate: true } })
})

it.each<[string, z.ZodType]>([
  ['an object with defaults', Options],
  ['an open object', Options.loose()],
  ['an object with a name', z.object({ name: z.string(), price: z.number().optional() })],
  ['a list of objects', z.array(Options)],
  ['a coerced string', z.coerce.string()],
])('a file that is not declared as JSON is refused for %s', async (_what, a) => {
  for (const isUpload of [false, true]) {
    const outcome = await send({ a }, [part('name="a"; filename="blob"', '{"isPrivate":true}')], isUpload)
    expect(outcome).toMatchObject(refusal("'a' does not take a file"))
  }
})
