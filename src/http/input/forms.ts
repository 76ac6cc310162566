/** Turns URL-encoded and multipart forms into pairs of field names and values. It does not convert the values. */
import { parse as parseMediaType } from 'content-type'
import type { JsonSchema } from '../../base/schemas/json-schema.ts'
import { badRequest, Problem } from '../responses/problem.ts'
import { JSON_TYPE } from '../values.ts'
import { GrowingBuffer } from './body-bytes.ts'
import { decoderOf, isUtf8, unsupported } from './body-text.ts'
import { parseJson } from './json-body.ts'
import { FIELDS_MAX, type PartHead, tooManyFields } from './multipart.ts'
import { JsonPart, quote } from './param-tree.ts'
import { type Pair, pairsOf } from './params.ts'

/**
 * A file of a multipart form, as a handler receives it. It is plain data, so that it can be sent to another node.
 *
 * @example
 * ```ts
 * const UploadedFile = z.object({ name: z.string(), type: z.string(), bytes: z.instanceof(Uint8Array) })
 * ```
 */
export interface UploadedFile {
  /** The file name without directories. The client chooses it, so do not use it as a path. It may be empty. */
  readonly name: string
  /** The media type that the client declared, or `application/octet-stream`. */
  readonly type: string
  readonly bytes: Uint8Array
}

/** A multipart form that has been read up to the content of its file. */
interface FormUpload {
  /** The text and JSON fields before the file. */
  readonly pairs: readonly Pair[]
  /** The name of the file input, and the file. If the input was left empty, the file is `undefined`. */
  readonly field: string | undefined
  readonly file: Omit<UploadedFile, 'bytes'> | undefined
  readonly bytes: AsyncIterable<Uint8Array>
}

type Parts = AsyncGenerator<PartHead | Buffer>

const PLUS = 0x2b
const SPACE = 0x20
const OCTET_STREAM = 'application/octet-stream'
/** Bounds the text fields of an upload, because they are held in memory and `maxBodyBytes` may be `Infinity`. */
const UPLOAD_TEXT_BYTES_MAX = 1_048_576
const TOO_MUCH_TEXT = `the text fields of an upload must not be larger than ${UPLOAD_TEXT_BYTES_MAX} bytes in total`

/** Whether a schema describes the name and media type of the file of an upload. */
export function isFileHead({ properties = {} }: JsonSchema): boolean {
  return `${Object.keys(properties).sort()}` === 'name,type'
}

export function parseUrlEncoded(bytes: Buffer, charset: string | undefined): Pair[] {
  // As a form, JSON would be one field with a strange name, which most schemas would ignore.
  if (/^\s*[[{]/.test(bytes.toString('latin1', 0, 64)))
    throw unsupported('the body looks like JSON but is declared as a form; set Content-Type to application/json')
  const decode = decoderOf('the form', charset)
  // Replacing the bytes is many times faster than replacing text if there are very many of them.
  const spaced = Buffer.from(bytes)
  for (let at = 0; at < spaced.length; at++) if (spaced[at] === PLUS) spaced[at] = SPACE
  const text = isUtf8(charset) ? decode(spaced) : spaced.toString('latin1')
  if (text.split('&', FIELDS_MAX + 1).length > FIELDS_MAX) throw tooManyFields()
  if (isUtf8(charset)) return pairsOf(text)
  const byteOf = (_escape: string, hex: string): string => String.fromCharCode(Number.parseInt(hex, 16))
  const toUtf8 = (part: string): string =>
    encodeURIComponent(decode(Buffer.from(part.replace(/%([\da-f]{2})/gi, byteOf), 'latin1')))
  return pairsOf(text.replace(/(?<==)[^&]+|[^&=]+/g, toUtf8))
}

/** Reads a whole multipart form into memory. File inputs that were left empty are omitted. */
export async function readMultipart(parts: Parts): Promise<Pair[]> {
  const all: (readonly [PartHead, GrowingBuffer])[] = []
  for await (const item of parts) {
    if (Buffer.isBuffer(item)) all.at(-1)?.[1].add(item)
    else all.push([item, new GrowingBuffer()])
  }
  return all.flatMap(([head, content]): Pair[] => {
    const bytes = content.bytes()
    return !isFile(head) || head.filename || bytes.length > 0 ? [pairOf(head, bytes)] : []
  })
}

/**
 * Reads a multipart form up to the start of its file, and leaves the file as a stream. Because the call starts at that
 * point, a later part cannot reach the handler. Such a part fails the stream before its end. `isField` selects the parts
 * that are fields although they have a file name.
 */
export async function readUpload(parts: Parts, isField: (head: PartHead) => boolean): Promise<FormUpload> {
  const texts: (readonly [PartHead, GrowingBuffer])[] = []
  let textBytes = 0
  let fileHead: PartHead | undefined
  let emptyField: string | undefined
  let first: Buffer | undefined
  // A file input that was left empty is a part without a file name and without content.
  while (!fileHead?.filename && first === undefined) {
    const { done, value } = await parts.next()
    if (done) break
    if (!Buffer.isBuffer(value)) {
      emptyField = fileHead?.field ?? emptyField
      fileHead = isFile(value) && !isField(value) ? value : undefined
      if (fileHead === undefined) texts.push([value, new GrowingBuffer()])
    } else if (fileHead !== undefined) first = value
    else {
      textBytes += value.length
      if (textBytes > UPLOAD_TEXT_BYTES_MAX) throw new Problem(413, 'TOO_LARGE', { detail: TOO_MUCH_TEXT })
      texts.at(-1)?.[1].add(value)
    }
  }
  const pairs = texts.map(([head, content]) => pairOf(head, content.bytes()))
  const file = fileHead !== undefined && (fileHead.filename || first) ? describeFile(fileHead) : undefined
  return { pairs, field: fileHead?.field ?? emptyField, file, bytes: fileChunksOf(first, parts) }
}

async function* fileChunksOf(first: Buffer | undefined, parts: Parts): AsyncGenerator<Uint8Array> {
  if (first !== undefined) yield first
  let later: PartHead | undefined
  for await (const item of parts) {
    if (!Buffer.isBuffer(item)) {
      later = item
      if (!isFile(later) || later.filename) throw afterFile(later)
    } else if (later === undefined) yield item
    else throw afterFile(later)
  }
}

function afterFile(head: PartHead): Problem {
  if (isFile(head)) return badRequest(`this route takes one file, but the form has another in ${quote(head.field)}`)
  return badRequest(`the field ${quote(head.field)} comes after the file; put the file last in the form`)
}

function isFile({ filename, type = '' }: PartHead): boolean {
  return filename !== undefined || parseMediaType(type).type === OCTET_STREAM
}

/** RFC 7578, section 4.2, asks receivers to ignore the directories in a file name. */
function describeFile({ filename = '', type = OCTET_STREAM }: PartHead): Omit<UploadedFile, 'bytes'> {
  const name = filename.slice(Math.max(filename.lastIndexOf('/'), filename.lastIndexOf('\\')) + 1)
  return { name: name === '.' || name === '..' ? '' : name, type }
}

function pairOf(head: PartHead, bytes: Buffer): Pair {
  const { field, type = '' } = head
  const sent = isFile(head) ? { ...describeFile(head), bytes } : textOf(head, bytes)
  if (sent === '' || !JSON_TYPE.test(type)) return [field, sent]
  const parse: JsonPart['parse'] = () => {
    try {
      return {
        value: parseJson(`the field ${quote(field)}`, typeof sent === 'string' ? Buffer.from(sent) : bytes).body,
      }
    } catch (error) {
      if (error instanceof Problem) return { refusal: error.detail }
      throw error
    }
  }
  return [field, new JsonPart(sent, parse)]
}

function textOf({ field, type = 'text/plain' }: PartHead, bytes: Buffer): string {
  const subject = `the field ${quote(field)}`
  const media = parseMediaType(type)
  if (media.type.startsWith('multipart/'))
    throw unsupported(`${subject} is a nested multipart body; send each file as a part of its own`)
  return decoderOf(subject, media.parameters['charset'])(bytes)
}
