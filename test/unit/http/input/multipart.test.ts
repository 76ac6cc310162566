/** The multipart parser gives the same parts however the body is split, and never hangs on a damaged body. */
import { expect, it } from 'vitest'
import { partsOf } from '../../../../src/http/input/multipart.ts'
import { Problem } from '../../../../src/http/responses/problem.ts'
import { multipart, part } from '../../../support/http/http-bodies.ts'

const LIKE_A_BOUNDARY = '\r\r\n-\r\n--Xy\r\n--X\xff--XyZ\r\n'
const BODY = multipart(
  'a preamble\r\n',
  part('name="empty"', ''),
  part('name="file"; filename="a.bin"', LIKE_A_BOUNDARY, 'Content-Type: image/png'),
  part('name=last', '-'),
)
const PARTS = [
  { field: 'empty', content: '' },
  { field: 'file', filename: 'a.bin', type: 'image/png', content: LIKE_A_BOUNDARY },
  { field: 'last', content: '-' },
]

async function parse(...chunks: Buffer[]): Promise<object[]> {
  const source = async function* () {
    yield* chunks
  }
  const parts: { content: string }[] = []
  for await (const item of partsOf(source(), 'XyZ')) {
    if (Buffer.isBuffer(item)) parts.at(-1)!.content += item.toString('latin1')
    else parts.push({ ...item, content: '' })
  }
  return parts
}

it('a body that is split at any position gives the same parts', async () => {
  for (let at = 1; at < BODY.length; at++)
    expect(await parse(BODY.subarray(0, at), BODY.subarray(at)), `split at ${at}`).toEqual(PARTS)
})

it('a body in chunks of any small size gives the same parts', async () => {
  for (let size = 1; size < 16; size++) {
    const chunks = Array.from({ length: BODY.length / size + 1 }, (_, n) => BODY.subarray(n * size, (n + 1) * size))
    expect(await parse(...chunks), `chunks of ${size}`).toEqual(PARTS)
  }
})

it('a body that ends anywhere before its closing boundary is refused', async () => {
  for (let length = 0; length < BODY.length - 2; length++)
    await expect(parse(BODY.subarray(0, length)), `${length} bytes`).rejects.toMatchObject({ status: 400 })
})

it('a body with any one byte removed is parsed or refused, and never hangs', async () => {
  const outcomes = new Set<unknown>()
  for (let at = 0; at < BODY.length; at++) {
    const parsed = parse(BODY.subarray(0, at), BODY.subarray(at + 1))
    outcomes.add(
      await parsed.then(
        () => 'parsed',
        (error) => (error instanceof Problem ? error.status : error),
      ),
    )
  }
  expect(outcomes).toEqual(new Set(['parsed', 400]))
})
