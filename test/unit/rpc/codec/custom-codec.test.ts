/** Tests that a custom codec owns the bytes that it decodes. */
import { deserialize, serialize } from 'node:v8'
import { expect, it } from 'vitest'
import { resolveCodec } from '../../../../src/rpc/codec/codec.ts'

it('a result of a custom codec keeps its bytes when the receive buffer is reused', () => {
  const codec = resolveCodec({ name: 'v8', encode: serialize, decode: deserialize }, {})
  const picture = Buffer.alloc(100, 1)
  for (const received of [serialize(picture), new Uint8Array(serialize(picture))]) {
    const result = codec.decode(received)
    received.fill(2)
    expect(result).toEqual(picture)
  }
})
