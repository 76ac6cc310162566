/**
 * The parameters of a request as a tree, which records only what the client wrote. Whether `a[0]` is a list item or an
 * object key, and whether a comma separates items, depends on the schema and is decided by the converter.
 */
import { clip } from '../../base/names.ts'

/** Text, the plain data of an uploaded file, or a `JsonPart`. */
export type ParamValue = string | object

/** A multipart part that is declared as JSON. The field that receives the part decides whether it is parsed. */
export class JsonPart {
  /** The text of the part, or the file if the part has a file name. */
  readonly sent: ParamValue
  readonly parse: () => { readonly value?: unknown; readonly refusal?: string | undefined }

  constructor(sent: ParamValue, parse: JsonPart['parse']) {
    this.sent = sent
    this.parse = parse
  }
}

export function isJsonPart(value: unknown): value is JsonPart {
  return value instanceof JsonPart
}

/** Where a parameter comes from. */
export interface Source {
  /** What an error message calls the parameter. */
  readonly noun: string
  /** Whether an empty value can be a form control that was left blank. */
  readonly hasBlanks: boolean
}

export const PATH: Source = { noun: 'path parameter', hasBlanks: false }
/** Browsers submit forms with `GET`, but never with `DELETE`, where an omitted filter would also do the most harm. */
export const GET_QUERY: Source = { noun: 'query parameter', hasBlanks: true }
export const QUERY: Source = { noun: 'query parameter', hasBlanks: false }
export const FORM: Source = { noun: 'form field', hasBlanks: true }

const QUOTED_LENGTH_MAX = 100

/** Everything that a request has sent under one name: either values or members. */
export class Param {
  /** The full name, such as `filter[total]`. It is empty for the root, which holds the fields of the input. */
  readonly name: string
  readonly source: Source
  readonly values: ParamValue[] = []
  /** The members by key or index. They are of type `Param`, except that the root also holds the fields of a JSON body. */
  members: Map<string, unknown> | undefined
  /** Whether the name ended in `[]`. */
  isList = false
  /** For a path parameter, the parts between its commas. A percent-encoded comma is not a separator. */
  parts: string[] | undefined

  /** Counts that all parameters of one query string or form share. */
  readonly totals: { keys: number; commas: number }

  constructor(name: string, source: Source, totals = { keys: 0, commas: 0 }) {
    this.totals = totals
    this.name = name
    this.source = source
  }

  /** Names the parameter in an error message. */
  label(): string {
    return `the ${this.source.noun} ${quote(this.name)}`
  }
}

/** Reads a path parameter as an object in the OpenAPI style `simple`, which is `key,value,key,value`. */
export function tryPathObjectOf({ name, parts }: Param): Param | undefined {
  if (parts === undefined || parts.length % 2 !== 0) return undefined
  const object = new Param(name, PATH)
  object.members = new Map()
  for (let at = 0; at < parts.length; at += 2) {
    const key = parts[at] as string
    if (key === '__proto__' || object.members.has(key)) return undefined
    const member = new Param(`${name}[${key}]`, PATH)
    member.values.push(parts[at + 1] as string)
    object.members.set(key, member)
  }
  return object
}

/** Quotes text from the client for an error message. */
export function quote(text: string): string {
  return `'${clip(text, QUOTED_LENGTH_MAX)}'`
}
