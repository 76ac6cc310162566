/** JSON bodies are understood exactly, or refused with their cause. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { checkParsedJson } from '../../../src/http/json-body.js'
import { method } from '../../../src/index.js'
import { bodyGateway, JSON_BODY } from '../../support/http-bodies.js'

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

  it('a body that a framework has parsed is refused if one of its integers may have been rounded', () => {
    const exact = { id: Number.MAX_SAFE_INTEGER, mass: 5.97e24 }
    expect(checkParsedJson(exact)).toBe(exact)
    expect(() => checkParsedJson({ mass: 5.97e24, ids: [-(2 ** 53)] })).toThrow('INVALID_ARGUMENT')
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
    const { post } = await bodyGateway(method({ http: 'POST /', upload: true }))
    const { status, headers } = await post('abc', { 'content-encoding': 'gzip' })
    expect([status, headers.get('accept-encoding')]).toEqual([415, 'identity'])
  })
})
