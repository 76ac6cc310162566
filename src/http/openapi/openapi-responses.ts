/** Describes the responses of a route for the OpenAPI document: every status, with the media types that it can have. */

import type { JsonSchema } from '../../base/schemas/json-schema.ts'
import { runSchemaSync } from '../../base/schemas/run-schema.ts'
import type { StandardSchemaV1 } from '../../rpc/index.ts'
import { kindsOf } from '../json-schema.ts'
import { EVENTS } from '../responses/event-source.ts'
import { PROBLEM_TYPE, statusTextOf } from '../responses/problem.ts'
import { BYTES, hasBody } from '../responses/replies.ts'
import { LINES } from '../responses/stream-replies.ts'
import type { Route } from '../routes.ts'
import { BINARY, STRING } from './components.ts'

type Content = Record<string, { readonly schema: JsonSchema }>

/** Whether a method has a result. */
type Presence = 'always' | 'optional' | 'never'

interface ResponseObject {
  readonly description: string
  readonly content?: Content
  readonly headers?: object
}

const PATH = { type: 'array', items: { type: ['string', 'integer'] } }
const ISSUE = { type: 'object', required: ['path', 'message'], properties: { path: PATH, message: STRING } }

/** The schema of problem details. */
export const PROBLEM: JsonSchema = {
  type: 'object',
  required: ['title', 'status', 'code', 'executed'],
  properties: {
    title: STRING,
    status: { type: 'integer' },
    code: STRING,
    detail: STRING,
    data: {},
    executed: { ...STRING, enum: ['no', 'maybe', 'yes'], description: 'Whether the handler has run.' },
    issues: { type: 'array', items: ISSUE },
  },
}

/** OpenAPI cannot express an optional body, so only the description can mention it. */
const NOTES = { always: '', optional: ' The body is empty if there is no result.', never: '' }

const FAILURES = {
  400: 'The input is invalid.',
  401: 'The request is not authenticated.',
  403: 'The request is not allowed.',
  413: 'The body is too large.',
  414: 'The URL is too long.',
  431: 'The headers are too large.',
  500: 'The handler or the gateway failed.',
  502: 'The call was lost, and may have run.',
  503: 'No instance accepted the call.',
  504: 'The call timed out, or a service that the handler called was too slow.',
}
const DOWNSTREAM_OUTAGE = 'A service that the handler called was overloaded or unavailable.'
const PATH_FAILURES = { 404: 'A path parameter is empty, or is not a single path segment.' }
const BODY_FAILURES = { 408: 'The body did not arrive in time.', 415: 'The format of the body is not supported.' }

/** `schema` is the route's output in the form for the document, and `problem` refers to the schema `PROBLEM`. */
export function responsesOf(route: Route, schema: JsonSchema, problem: JsonSchema): object {
  const { verb, params, definition, errors = {} } = route
  const responses = successesOf(route, schema)
  const content = { [PROBLEM_TYPE]: { schema: problem } }
  const failures = { ...FAILURES, ...(params.length > 0 && PATH_FAILURES), ...(verb !== 'GET' && BODY_FAILURES) }
  const listed = Object.entries(errors).map(([code, status]) => [status, `The error ${code}.`] as const)
  const outage = [definition.idempotent ? 503 : 502, DOWNSTREAM_OUTAGE] as const
  for (const [status, description] of [...listed, ...Object.entries(failures), outage]) {
    const known = responses[status]
    responses[status] = {
      description: known === undefined ? description : `${known.description} ${description}`,
      content: { ...known?.content, ...content },
    }
  }
  return { ...responses, default: { description: 'Another failure.', content } }
}

/** The responses of a handler that has not thrown. */
function successesOf(route: Route, schema: JsonSchema): Record<string, ResponseObject> {
  const { verb, statuses = [], definition } = route
  const presence = presenceOf(route, schema)
  const descriptions = defaultStatusesOf(route, presence)
  for (const status of statuses)
    descriptions[status] ??= `${statusTextOf(status) ?? 'The result'}.${hasBody(status) ? NOTES[presence] : ''}`
  if (verb === 'GET' && 200 in descriptions) descriptions[304] = 'The cached copy of the client is still current.'
  if (verb === 'GET' && definition.kind === 'stream') descriptions[204] ??= 'The event stream has already finished.'
  const responseOf = (status: number, description: string): ResponseObject => {
    if (status >= 300 && status < 400 && status !== 304)
      return { description, headers: { location: { schema: STRING } } }
    return presence === 'never' || !hasBody(status)
      ? { description }
      : { description, content: contentOf(route, schema) }
  }
  return Object.fromEntries(Object.entries(descriptions).map(([key, text]) => [key, responseOf(Number(key), text)]))
}

/** Describes the statuses that a route gives if its handler sets none. */
function defaultStatusesOf({ status, definition }: Route, presence: Presence): Record<number, string> {
  if (definition.kind === 'stream') return { [status ?? 200]: 'A stream. The schema is that of one item.' }
  if (presence === 'never') return { [status ?? 204]: 'No result.' }
  if (status !== undefined) return { [status]: `The result.${NOTES[presence]}` }
  return { 200: 'The result.', ...(presence === 'optional' && { 204: 'No result.' }) }
}

function presenceOf({ definition }: Route, schema: JsonSchema): Presence {
  const output = definition.schemas?.output
  if (definition.kind === 'stream') return 'always'
  if (isVoid(output)) return 'never'
  return Object.keys(schema).length === 0 || mayGiveUndefined(output) ? 'optional' : 'always'
}

function contentOf({ type, isRaw, output, definition }: Route, schema: JsonSchema): Content {
  // `isRaw` is undefined if the schema does not say what the values are.
  const raw = isRaw === false ? {} : { [type ?? BYTES]: { schema: BINARY } }
  if (definition.kind === 'stream')
    return { ...raw, [LINES]: { schema }, 'application/jsonl': { schema }, [EVENTS]: { schema } }
  const kinds = kindsOf(output)
  const isJson = (kind: unknown): boolean => kind !== 'bytes' && (kind !== 'string' || type === undefined)
  const mayBeJson = kinds.length === 0 ? type === undefined : kinds.some(isJson)
  return { ...(mayBeJson && { 'application/json': { schema } }), ...raw }
}

/** JSON Schema cannot express `undefined`, so the schema itself is asked. An asynchronous schema counts as optional. */
function mayGiveUndefined(output: StandardSchemaV1 | undefined): boolean {
  try {
    const result = output && runSchemaSync(output, undefined)
    return result === undefined || (!result.issues && result.value === undefined)
  } catch {
    return false // A result of `undefined` would fail in the same way.
  }
}

/** Recognizes a schema of zod, valibot or arktype that allows nothing but `undefined`. */
function isVoid(output: StandardSchemaV1 | undefined): boolean {
  const { type, expression } = (output ?? {}) as { readonly type?: unknown; readonly expression?: unknown }
  return type === 'void' || type === 'undefined' || expression === 'undefined'
}
