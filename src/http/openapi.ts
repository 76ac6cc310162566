/** Generates the OpenAPI 3.1 document for the routes of a gateway. */
import { definitionOf, type JsonSchema, NATIVE } from './json-schema.js'
import { requestOf } from './openapi-request.js'
import { PROBLEM_TYPE } from './problem.js'
import { BYTES } from './replies.js'
import { groupBy, type Route } from './routes.js'
import { EVENTS, LINES } from './stream-replies.js'
import { toJson } from './values.js'

/** The `info` object of the OpenAPI document. */
export interface OpenApiInfo {
  readonly title: string
  readonly version: string
  readonly description?: string | undefined
}

type Components = Record<string, JsonSchema>

const COMPONENTS = '#/components/schemas/'
const STRING = { type: 'string' }
const BINARY = { type: 'string', format: 'binary' }
const OPEN: JsonSchema = { type: 'object', additionalProperties: {} }
const PATH = { type: 'array', items: { type: ['string', 'integer'] } }
const ISSUE = { type: 'object', required: ['path', 'message'], properties: { path: PATH, message: STRING } }
const PROBLEM: JsonSchema = {
  type: 'object',
  required: ['title', 'status', 'code', 'executed'],
  properties: {
    ...{ title: STRING, status: { type: 'integer' }, code: STRING, detail: STRING, data: {} },
    executed: { ...STRING, enum: ['no', 'maybe', 'yes'], description: 'Whether the handler has run.' },
    issues: { type: 'array', items: ISSUE },
  },
}

export function documentOf(routes: readonly Route[], info: OpenApiInfo): Record<string, unknown> {
  const schemas: Components = { Problem: PROBLEM }
  const byName = groupBy(routes, ({ name }) => name)
  const paths: Record<string, object> = {}
  for (const route of routes) {
    const path = `/${route.segments.join('/').replace(/:(\w+)/g, '{$1}')}`
    const id = byName.get(route.name)?.length === 1 ? route.name : `${route.name}.v${route.contract.version}`
    paths[path] = { ...paths[path], [route.verb.toLowerCase()]: operationOf(route, id, schemas) }
  }
  return structuredClone({ openapi: '3.1.0', info, paths, components: { schemas } })
}

function operationOf(route: Route, id: string, components: Components): object {
  const request = requestOf(route, embedder(route.input ?? OPEN, id, 'Input', components))
  return { operationId: id, tags: [route.contract.name], ...request, responses: responsesOf(route, id, components) }
}

function responsesOf(route: Route, id: string, components: Components): object {
  const { status, type = BYTES, isRaw, errors = {}, definition } = route
  const output = route.output ?? (definition.schemas?.output === undefined ? {} : OPEN)
  const schema = embedder(output, id, '', components)(output)
  const isStream = definition.kind === 'stream'
  const values = isStream ? { [LINES]: { schema }, [EVENTS]: { schema } } : { 'application/json': { schema } }
  const success = isStream ? 'A stream. The schema is that of one item.' : 'The result.'
  const problem = { [PROBLEM_TYPE]: { schema: { $ref: `${COMPONENTS}Problem` } } }
  const codesOf = (each: number): string => String(Object.keys(errors).filter((code) => errors[code] === each))
  const named = Object.values(errors).map((each) => [each, { description: codesOf(each), content: problem }])
  const mayBeEmpty = !isStream && status === undefined && Object.keys(schema).length === 0
  return {
    [status ?? 200]: { description: success, content: isRaw ? { [type]: { schema: BINARY } } : values },
    ...Object.fromEntries(mayBeEmpty ? [...named, [204, { description: 'No result.' }]] : named),
    default: { description: 'A failure.', content: problem },
  }
}

/**
 * Moves the definitions of `root` into the document's components. They keep their names, unless a different schema
 * already has one of those names. Returns a function that copies a part of `root` and rewrites its references for the
 * document.
 */
function embedder(root: JsonSchema, id: string, suffix: string, components: Components) {
  let prefix = ''
  const nameOf = (key: string): string => `${key === '#' ? id : prefix + key}${suffix}`.replace(/[^\w.-]/g, '_')
  const revive = (key: string, value: unknown): unknown => {
    if (typeof value !== 'string') return value
    if (key === '$ref' && value[0] === '#') return COMPONENTS + nameOf(definitionOf(value))
    return key === NATIVE || key === '$schema' ? undefined : value
  }
  const embed = ({ $defs, ...part }: JsonSchema): JsonSchema => JSON.parse(toJson(part), revive)
  const all = Object.entries({ ...root.$defs, ...(toJson(root).includes('"$ref":"#"') && { '#': root }) })
  if (all.some(([key, one]) => toJson(components[nameOf(key)] ?? embed(one)) !== toJson(embed(one)))) prefix = `${id}.`
  for (const [key, one] of all) components[nameOf(key)] = embed(one)
  return embed
}
