/** Encodes and decodes memberlist's wrapper for compressed messages. LZW is its only algorithm. */
import { lzwDecode, lzwEncode } from './lzw.ts'
import { MESSAGE_TYPE, type WireDrop } from './messages.ts'
import { type MsgpackReader, structSchema } from './msgpack-reader.ts'
import { MsgpackWriter } from './msgpack-writer.ts'
import { U32_MAX } from './records.ts'

const COMPRESS = structSchema('Algo', 'Buf')
const LZW = 0

interface Compressed {
  readonly algorithm: number
  /** Shares memory with the input, so inflate it before that changes. */
  readonly bytes: Uint8Array
}

export function readCompressed(reader: MsgpackReader): Compressed {
  const fields = reader.openStruct(COMPRESS)
  return { algorithm: reader.uint(fields.Algo, 255), bytes: reader.view(fields.Buf, U32_MAX) }
}

const writer = new MsgpackWriter()

/** Compresses a message. The result may be larger than the message. */
export function encodeCompressed(message: Uint8Array): Uint8Array {
  writer.begin(MESSAGE_TYPE.compress)
  writer.struct({ Algo: LZW, Buf: lzwEncode(message) })
  return writer.finish()
}

/** Returns the decompressed message, or a drop reason if it is invalid or larger than `bytesMax`. */
export function inflate({ algorithm, bytes }: Compressed, bytesMax: number): Uint8Array | WireDrop {
  if (algorithm !== LZW) return 'malformed'
  return lzwDecode(bytes, bytesMax)
}
