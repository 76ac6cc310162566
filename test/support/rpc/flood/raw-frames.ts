/** Builds RPC frames byte by byte, without the checks of the real sender, so that a frame can break the protocol. */
import { ByteWriter } from '../../../../src/rpc/wire/bytes.ts'
import { HEAD_BYTES } from '../../../../src/rpc/wire/frame.ts'

export function rawFrame(kind: number, id: number, body: Uint8Array = new Uint8Array(0)): Uint8Array {
  return bodyOf((writer) => {
    writer.u32(HEAD_BYTES + body.length)
    writer.u8(kind)
    writer.u32(id)
    writer.raw(body)
  })
}

/** Returns a copy of the bytes that `encode` writes. */
export function bodyOf(encode: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(256)
  encode(writer)
  return new Uint8Array(writer.bytes.subarray(0, writer.length))
}
