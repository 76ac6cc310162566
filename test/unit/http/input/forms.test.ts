/** HTML forms: their fields and files, the protection against other sites, their limits, and their OpenAPI description. */
import { PassThrough } from 'node:stream'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { readBody } from '../../../../src/http/input/body.ts'
import { type Contract, defineService, method } from '../../../../src/index.ts'
import { bodyGateway, MULTIPART, multipart, part, streamed, URL_ENCODED } from '../../../support/http/http-bodies.ts'

const Bytes = z.instanceof(Uint8Array)
const FileHead = z.object({ name: z.string(), type: z.string() })
const UploadedFile = FileHead.extend({ bytes: Bytes })
const PICTURE = Buffer.from(Array.from({ length: 200_000 }, (_, index) => index % 251))
const EMPTY_FILE_INPUT = part('name="photo"; filename=""', '', 'Content-Type: application/octet-stream')
const FILE = part('name="photo"; filename="a.txt"', 'abc')
const FORMS = { forms: true }
const PLACES = [
  ['the same node', false],
  ['another node', true],
] as const

const ANY = method({ http: 'POST /', input: z.looseObject({}) })
const ANY_UPLOAD = method({ http: 'POST /', input: z.unknown(), upload: true })
const refusal = (status: number, cause: string) => ({
  status,
  detail: expect.stringContaining(cause),
  bytes: undefined,
})
const AMPLE_MEMORY = { addBytes: () => undefined }
const create = (it: Contract['methods'][string], options: object) =>
  createGateway({ name: 'gateway' } as never, [defineService('own', { version: '1.0.0' }, { it })], options)

function formData(...entries: (readonly [string, string | File])[]): FormData {
  const form = new FormData()
  for (const [name, value] of entries) form.append(name, value)
  return form
}

describe('fields', () => {
  const input = z.object({
    id: z.int(),
    title: z.string(),
    note: z.string().optional(),
    max: z.number().optional(),
    isPublic: z.boolean(),
    isUrgent: z.boolean(),
    sizes: z.array(z.int()),
    colors: z.array(z.string()),
    tags: z.array(z.string()),
    address: z.object({ zip: z.string() }),
  })
  const query = 'title=a+%26+%E2%82%AC%0D%0A&note=&max=&isPublic=on&sizes=1&sizes=2&colors=a,b&address[zip]=007'
  const fields = new URLSearchParams(query)

  it.each([
    ['a URL-encoded', fields],
    ['a multipart', formData(...fields)],
  ])('%s form with checkboxes, multiple selects and empty fields is converted by the schema', async (_kind, body) => {
    const { post } = await bodyGateway(method({ http: 'POST /:id', input }), FORMS)
    expect((await post(body, {}, '/7')).input).toStrictEqual({
      id: 7,
      title: 'a & €\r\n',
      note: '',
      isPublic: true,
      isUrgent: false,
      sizes: [1, 2],
      colors: ['a,b'],
      tags: [],
      address: { zip: '007' },
    })
  })

  it('a form whose only checkbox is unticked has no fields, and gives false', async () => {
    const { post } = await bodyGateway(method({ http: 'POST /', input: z.object({ isOn: z.boolean() }) }), FORMS)
    for (const body of [new URLSearchParams(), new FormData()])
      expect((await post(body)).input).toEqual({ isOn: false })
  })

  it('text is decoded by its declared charset', async () => {
    const { post } = await bodyGateway(ANY, FORMS)
    const inCharset = (charset: string) => ({ 'content-type': `${URL_ENCODED['content-type']}; charset=${charset}` })
    expect((await post('caf%E9=5+%80=%2B&b=', inCharset('windows-1252'))).input).toEqual({ café: '5 €=+', b: '' })
    expect((await post('a=%83e', inCharset('Shift_JIS'))).input).toEqual({ a: 'テ' })
    const latin = part('name="a"', '\xe9', 'Content-Type: text/plain; charset=ISO-8859-1')
    expect((await post(multipart(latin), MULTIPART)).input).toEqual({ a: 'é' })
  })

  it('a form that cannot be understood exactly is refused with its cause, and the handler does not run', async () => {
    const { post } = await bodyGateway(ANY, FORMS)
    const one = (...given: Parameters<typeof part>): Buffer => multipart(part(...given))
    const cases: [string | Buffer, Record<string, string>, number, string][] = [
      ['a=%FF', URL_ENCODED, 400, 'UTF-8'],
      ['a=1', { 'content-type': `${URL_ENCODED['content-type']}; charset=klingon` }, 415, 'klingon'],
      ['{"a":1}', URL_ENCODED, 415, 'looks like JSON'],
      ['a[__proto__][b]=1', URL_ENCODED, 400, '__proto__'],
      ['a=1', { 'content-type': 'text/plain' }, 415, 'text/plain'],
      [one('name="a"', '1'), { 'content-type': 'multipart/form-data' }, 400, 'boundary'],
      [part('name="a"', '1'), MULTIPART, 400, 'closing boundary'],
      [one('name="a"', '\xff'), MULTIPART, 400, "'a' is not valid UTF-8"],
      [one('name="a"; filename="\xff"', '1'), MULTIPART, 400, 'not valid UTF-8'],
      [one('name="__proto__"', '1'), MULTIPART, 400, '__proto__'],
      [one('filename="a"', '1'), MULTIPART, 400, 'Content-Disposition'],
      [multipart('--XyZ\r\nno header\r\n', FILE), MULTIPART, 400, 'Content-Disposition'],
      [multipart(FILE, '--XyZ\r\nno header\r\n'), MULTIPART, 400, 'Content-Disposition'],
      [one('name="a"', '1', 'no colon'), MULTIPART, 400, 'needs a colon'],
      [`${FILE}--XyZ--\n`, MULTIPART, 400, 'end each boundary line with CRLF'],
      [multipart(FILE.replace('\r', ''), FILE), MULTIPART, 400, 'end each boundary line with CRLF'],
      [multipart(FILE, FILE.replace('\r', '')), MULTIPART, 400, 'end each boundary line with CRLF'],
      [one('name="a"', '1', 'Content-Disposition: form-data; name="b"'), MULTIPART, 400, 'more than one'],
      [one('name="a"', 'MQ==', 'Content-Transfer-Encoding: base64'), MULTIPART, 415, 'base64'],
      [one('name="a"', '--b--', 'Content-Type: multipart/mixed; boundary=b'), MULTIPART, 415, 'nested'],
    ]
    for (const [body, headers, status, cause] of cases)
      expect(await post(body, headers), String(body)).toMatchObject({ ...refusal(status, cause), input: undefined })
  })
})

describe('files in the input', () => {
  const input = z.object({ photo: UploadedFile.optional(), pages: z.array(UploadedFile), raw: Bytes.optional() })
  const WITH_FILES = method({ http: 'POST /', input })

  it.each(PLACES)('a handler on %s receives the bytes, name and media type', async (_place, isRemote) => {
    const { post } = await bodyGateway(WITH_FILES, FORMS, isRemote)
    const form = formData(
      ['photo', new File([PICTURE], '猫 "1".png', { type: 'image/png' })],
      ['pages', new File([], '007', { type: 'text/csv;charset=utf-8' })],
      ['raw', new File(['abc'], 'a')],
    )
    const { photo, ...others } = (await post(form)).input as z.infer<typeof input>
    expect([photo?.name, photo?.type, PICTURE.equals(photo!.bytes)]).toEqual(['猫 "1".png', 'image/png', true])
    const page = { name: '007', type: 'text/csv;charset=utf-8', bytes: Buffer.alloc(0) }
    expect(others).toEqual({ pages: [page], raw: Buffer.from('abc') })
  })

  it('a file input that was left empty gives no file', async () => {
    const { post } = await bodyGateway(WITH_FILES, FORMS)
    const body = multipart(EMPTY_FILE_INPUT, EMPTY_FILE_INPUT.replace('photo', 'pages'))
    expect((await post(body, MULTIPART)).input).toStrictEqual({ pages: [] })
  })

  it('file names are read as different clients write them, and lose their directories', async () => {
    const { post } = await bodyGateway(WITH_FILES, FORMS)
    const names = {
      'filename="a \\"b\\"; c.txt"': 'a "b"; c.txt',
      "filename=x; filename*=utf-8''%E2%82%AC.txt": '€.txt',
      'filename="C:\\Users\\a.txt"': 'a.txt',
      'filename="../../a.txt"': 'a.txt',
      'filename=".."': '',
    }
    const body = multipart(...Object.keys(names).map((name) => part(`name=pages; ${name}`, 'abc')))
    const pages = Object.values(names).map((name) => ({ name, type: 'application/octet-stream' }))
    expect((await post(body, MULTIPART)).input).toMatchObject({ pages })
  })

  it('a schema that expects a File is rejected with the schema to use instead', () => {
    const withFile = method({ http: 'POST /', input: z.object({ photo: z.file() }) })
    expect(() => create(withFile, FORMS)).toThrow('bytes: z.instanceof(Uint8Array)')
  })
})

describe('a form on an upload route', () => {
  const upload = (input: z.ZodType) => method({ http: 'POST /', upload: true, input })

  it.each(PLACES)('gives a handler on %s the fields, the name and type, and the bytes', async (_place, isRemote) => {
    const { post } = await bodyGateway(upload(z.object({ album: z.int(), photo: FileHead })), {}, isRemote)
    const { input, bytes } = await post(
      formData(['album', '7'], ['photo', new File([PICTURE], 'a.png', { type: 'image/png' })]),
    )
    expect(input).toEqual({ album: 7, photo: { name: 'a.png', type: 'image/png' } })
    expect(bytes?.equals(PICTURE)).toBe(true)
  })

  it.each(PLACES)('with a part after the file is refused, and the stream fails on %s', async (_place, isRemote) => {
    const { post } = await bodyGateway(ANY_UPLOAD, {}, isRemote)
    const late = multipart(FILE, part('name="title"', 'late'))
    expect(await post(late, MULTIPART)).toMatchObject(refusal(400, "'title' comes after the file"))
    expect(await post(multipart(FILE, FILE), MULTIPART)).toMatchObject(refusal(400, 'one file'))
    expect(await post(FILE, MULTIPART)).toMatchObject(refusal(400, 'closing boundary'))
  })

  it('ends the file if no line break follows the closing boundary', async () => {
    const { post } = await bodyGateway(ANY_UPLOAD)
    expect(String((await post(`${FILE}--XyZ--`, MULTIPART)).bytes)).toBe('abc')
  })

  it('passes a strict schema that does not declare the file, and ignores empty file inputs', async () => {
    const { post } = await bodyGateway(upload(z.strictObject({})))
    const body = multipart(EMPTY_FILE_INPUT, FILE, EMPTY_FILE_INPUT)
    expect(await post(body, MULTIPART)).toMatchObject({ input: {}, bytes: Buffer.from('abc') })
  })

  it('can be discarded by the server if the handler never reads the file', async () => {
    const source = new PassThrough()
    source.write(FILE)
    const request = { header: (name: string) => MULTIPART[name], body: () => source }
    const route = { verb: 'POST', definition: ANY_UPLOAD, forms: true }
    await readBody(request as never, route as never, { bytesMax: 1_000, timeoutMs: 60_000, memory: AMPLE_MEMORY })
    await new Promise(setImmediate)
    expect(source.resume().readableFlowing).toBe(true)
  })

  it('without a file is refused, unless the schema makes the file optional', async () => {
    const { post } = await bodyGateway(upload(z.object({ photo: FileHead.optional() })))
    expect(await post(multipart(part('name="a"', '1')), MULTIPART)).toMatchObject(refusal(400, 'no file'))
    const { input, bytes } = await post(multipart(EMPTY_FILE_INPUT), MULTIPART)
    expect([input, bytes]).toEqual([{}, Buffer.alloc(0)])
  })

  it('without the multipart enctype is refused, but a file that curl labels as URL-encoded arrives', async () => {
    const { post } = await bodyGateway(ANY_UPLOAD)
    const fromPage = await post('photo=a.png', { ...URL_ENCODED, 'sec-fetch-mode': 'navigate' })
    expect(fromPage).toMatchObject(refusal(415, 'enctype'))
    expect((await post('a=%', URL_ENCODED)).bytes).toEqual(Buffer.from('a=%'))
  })

  it("stays unparsed with forms: 'raw', and is refused with forms: false", async () => {
    const raw = await bodyGateway(method({ http: { route: 'POST /', forms: 'raw' }, input: z.unknown(), upload: true }))
    expect((await raw.post(multipart(FILE), MULTIPART)).bytes).toEqual(multipart(FILE))
    const closed = await bodyGateway(ANY_UPLOAD, { forms: false })
    expect(await closed.post(multipart(FILE), MULTIPART)).toMatchObject(refusal(415, 'does not accept forms'))
  })
})

describe('cross-site request forgery', () => {
  const EVIL = { 'sec-fetch-site': 'cross-site', origin: 'https://evil.test' }

  it('forms are refused unless the gateway or the route enables them, and the route takes precedence', async () => {
    const statusOf = async (ofGateway?: boolean, forms?: boolean) => {
      const { post } = await bodyGateway(method({ http: { route: 'POST /', forms }, input: z.unknown() }), {
        forms: ofGateway,
      })
      return (await post(formData(['a', '1']))).status
    }
    expect([await statusOf(), await statusOf(undefined, true), await statusOf(true, false)]).toEqual([415, 204, 415])
  })

  it('a form is accepted from the same origin, a listed origin or a program, and from nowhere else', async () => {
    const { post } = await bodyGateway(ANY, { forms: { origins: ['https://app.test'] } })
    const cases: [Record<string, string>, number][] = [
      [{}, 204],
      [{ 'sec-fetch-site': 'same-origin', origin: 'https://name-before-a-proxy.test' }, 204],
      [{ 'sec-fetch-site': 'cross-site', origin: 'https://app.test' }, 204],
      [{ origin: 'http://shop.test' }, 204],
      [EVIL, 403],
      [{ 'sec-fetch-site': 'same-site', origin: 'http://blog.shop.test' }, 403],
      [{ 'sec-fetch-site': 'cross-site' }, 403],
      [{ origin: 'http://shop.test:8080' }, 403],
      [{ origin: 'https://app.test.evil.test' }, 403],
      [{ origin: 'null' }, 403],
    ]
    for (const [headers, status] of cases)
      expect([headers, (await post(new URLSearchParams('a=1'), headers)).status]).toEqual([headers, status])
  })

  it("an upload form from another origin is refused by name, unless '*' is listed", async () => {
    const send = async (options: object) =>
      (await bodyGateway(ANY_UPLOAD, options)).post(multipart(FILE), { ...MULTIPART, ...EVIL })
    expect(await send({})).toMatchObject({ ...refusal(403, EVIL.origin), code: 'CROSS_ORIGIN', input: undefined })
    expect((await send({ forms: { origins: ['*'] } })).status).toBe(204)
  })

  it('an origin that could never match, and an invalid use of raw, are rejected', () => {
    for (const forms of [{ origins: ['https://app.test/'] }, { origins: ['https://*.test'] }, {}, 'raw'])
      expect(() => create(ANY, { forms })).toThrow('forms')
    expect(() => create(method({ http: { route: 'POST /', forms: 'raw' }, input: z.unknown() }), {})).toThrow(
      'needs upload: true',
    )
  })
})

describe('limits', () => {
  const UNLIMITED = { forms: true, maxBodyBytes: Number.POSITIVE_INFINITY }
  const TEXT = part('name="a"', '')

  it('a form may have 1,000 fields, and no more', async () => {
    const { post } = await bodyGateway(ANY, FORMS)
    for (const bodyOf of [
      (text: string) => new URLSearchParams(text),
      (text: string) => formData(...new URLSearchParams(text)),
    ]) {
      expect((await post(bodyOf('a=1&'.repeat(1_000)))).input).toEqual({ a: Array(1_000).fill('1') })
      expect(await post(bodyOf('a=1&'.repeat(1_001)))).toMatchObject(refusal(413, '1000 fields'))
    }
  })

  it('a multipart form that keeps arriving may take longer than the body timeout', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const source = new PassThrough()
    const request = { header: (name: string) => MULTIPART[name], body: () => source }
    const route = { verb: 'POST', definition: ANY, forms: true }
    const read = readBody(request as never, route as never, {
      bytesMax: 1_000,
      timeoutMs: 10_000,
      memory: AMPLE_MEMORY,
    })
    for (const chunk of [FILE, FILE, '--XyZ--']) {
      await vi.advanceTimersByTimeAsync(9_000)
      source.write(chunk)
    }
    source.end()
    expect((await read).body).toMatchObject({ pairs: { length: 2 } })
  })

  it('oversized part headers are refused, not truncated', async () => {
    const { post } = await bodyGateway(ANY, FORMS)
    for (const length of [9_000, 20_000, 100_000, 300_000]) {
      const body = multipart(part(`name=a; filename=${'a'.repeat(length)}`, '1'))
      expect(await post(body, MULTIPART)).toMatchObject(refusal(413, '8192 bytes'))
    }
    const manyLines = multipart(part('name=a', '1', ...new Array(2_500).fill('a:')))
    expect(await post(manyLines, MULTIPART)).toMatchObject(refusal(413, '8192 bytes'))
  })

  it.each([
    ['parts', ANY, UNLIMITED, '', TEXT, '1000 fields'],
    ['bare boundaries', ANY, UNLIMITED, '', '\r\n--XyZ', '1000 fields'],
    ['a file', ANY, FORMS, FILE, 'a', 'the body must not be larger'],
    ['a preamble', ANY, FORMS, '', 'a', 'the body must not be larger'],
    ['a header', ANY, UNLIMITED, '--XyZ\r\na: ', 'a', '8192 bytes'],
    ['an uploaded file', ANY_UPLOAD, {}, FILE, 'a', 'the body must not be larger'],
    ['a text field of an upload', ANY_UPLOAD, UNLIMITED, TEXT, 'a', 'text fields of an upload'],
  ])(
    'a body with %s without end is refused after about 1 MiB at most',
    async (_what, route, options, start, filler, cause) => {
      const { post } = await bodyGateway(route, options)
      const chunk = Buffer.from(filler.repeat(65_536 / filler.length))
      let sent = 0
      const chunks = function* () {
        yield Buffer.from(start)
        for (; sent < 4_000_000; sent += chunk.length) yield chunk
      }
      expect(await post(streamed(chunks()), MULTIPART)).toMatchObject(refusal(413, cause))
      expect(sent).toBeLessThan(1_400_000)
    },
  )
})

describe('the OpenAPI document', () => {
  const BINARY = { type: 'string', format: 'binary' }
  type Operation = {
    parameters: object[]
    requestBody: { content: Record<string, { schema: { properties: object } }> }
  }
  const operationOf = (definition: Contract['methods'][string], options = {}): Operation => {
    const { paths } = create(definition, options).openapi({ title: 'Shop', version: '1' })
    return (paths as { '/': { post: Operation } })['/'].post
  }

  it('lists the form media types only where forms are accepted, with the style of nested fields', () => {
    const nested = method({
      http: 'POST /',
      input: z.object({ a: z.string(), address: z.object({ zip: z.string() }) }),
    })
    expect(Object.keys(operationOf(nested).requestBody.content)).toEqual(['application/json'])
    const { content } = operationOf(nested, FORMS).requestBody
    const form = { ...content['application/json'], encoding: { address: { style: 'deepObject', explode: true } } }
    expect([content['application/x-www-form-urlencoded'], content['multipart/form-data']]).toEqual([form, form])
  })

  it('describes files as binary parts of a multipart form', () => {
    const input = z.object({ a: z.int(), photo: UploadedFile.meta({ id: 'File' }), pages: z.array(Bytes) })
    const { content } = operationOf(method({ http: 'POST /', input }), FORMS).requestBody
    expect(Object.keys(content)).toEqual(['application/json', 'multipart/form-data'])
    const properties = { a: { type: 'integer' }, photo: BINARY, pages: { type: 'array', items: BINARY } }
    expect(content['multipart/form-data']?.schema).toMatchObject({ properties })
  })

  it("describes the file of an upload form under its field's name, and not as a required parameter", () => {
    const input = z.object({ album: z.int(), photo: FileHead })
    const { requestBody, parameters } = operationOf(method({ http: 'POST /', upload: true, input }))
    expect(requestBody.content['multipart/form-data']?.schema.properties).toEqual({ photo: BINARY })
    expect(parameters).toMatchObject([
      { name: 'album', required: true },
      { name: 'photo', required: false },
    ])
  })
})
