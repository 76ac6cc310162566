/** The rows of the `gateway` suite's comparison with Fastify, with their loads and targets. */
import { createHash } from 'node:crypto'
import { getRequest, type HttpLoad, jsonRequest, postRequest } from './http-load.ts'

export interface FastifyRow {
  /** The name for the option `--requests`. */
  readonly name: string
  readonly title: string
  /** The target for the gateway's CPU time divided by that of Fastify. */
  readonly ratioMax: number
  /** Creates the load of one turn, which takes about a tenth of a second. */
  readonly load: () => HttpLoad
}

export const FASTIFY_ROWS: readonly FastifyRow[] = [
  { name: 'dates', title: 'A JSON body with 5,000 dates', ratioMax: 1.3, load: () => datesLoad(5_000) },
  { name: 'stream', title: 'A streamed response with 3 items', ratioMax: 1, load: () => streamLoad(3) },
  { name: 'post', title: 'A POST of 2 kB', ratioMax: 1.3, load: () => postLoad(30) },
  { name: 'get', title: 'A GET', ratioMax: 1.4, load: getLoad },
  { name: 'upload', title: 'A multipart upload of 8 MiB', ratioMax: 1.1, load: () => uploadLoad(8 * 2 ** 20) },
]

/** `remote` stands for all rows of the comparison with a plain handler. */
const NAMES = [...FASTIFY_ROWS.map(({ name }) => name), 'remote']

export const GATEWAY_HELP: string = `  --requests A,B     gateway: ${NAMES.join(', ')} (default all)`

/** Parses the option `--requests`. Throws a usage error for an unknown name. */
export function parseGatewayRows(text: string | undefined): readonly string[] {
  const names = text?.split(',').map((name) => name.trim().toLowerCase()) ?? NAMES
  const unknown = names.find((name) => !NAMES.includes(name))
  if (unknown !== undefined) throw new Error(`--requests '${unknown}' must be one of ${NAMES.join(', ')}`)
  return names
}

export function datesLoad(count: number): HttpLoad {
  const readings = Array.from({ length: count }, (_, at) => ({ at: new Date(1.7e12 + at * 601_001), value: at / 8 }))
  const request = jsonRequest('/readings', { readings })
  return { request, ending: `{"count":${count}}`, connections: 4, requestsEach: 5 }
}

export function streamLoad(items: number): HttpLoad {
  const ending = `"count":${items - 1},"price":4.5}\n\r\n0\r\n\r\n`
  return { request: getRequest(`/lines/${items}`), ending, connections: 32, requestsEach: 40 }
}

export function postLoad(lineCount: number): HttpLoad {
  const lineOf = (at: number) => ({ sku: `tea-${at}`, title: `Green tea no. ${at}`, count: at, price: at + 0.25 })
  const lines = Array.from({ length: lineCount }, (_, at) => lineOf(at))
  const request = jsonRequest('/orders', { customer: 'ada', note: null, lines })
  return { request, ending: `${JSON.stringify(lines.at(-1))}],"id":1}`, connections: 32, requestsEach: 30 }
}

export function getLoad(): HttpLoad {
  return { request: getRequest('/orders/42'), ending: '"id":42}', connections: 32, requestsEach: 60 }
}

export function uploadLoad(bytes: number): HttpLoad {
  const boundary = '----WebKitFormBoundary7MA4YWxkTrZu0gW'
  const part = (parameters: string): string => `--${boundary}\r\ncontent-disposition: form-data; ${parameters}\r\n\r\n`
  const body = Buffer.concat([
    Buffer.from(`${part('name="title"')}Holiday\r\n${part('name="file"; filename="holiday.mp4"')}`),
    // The search for the boundary is faster in bytes that repeat, so the file looks like compressed data.
    createHash('shake128', { outputLength: bytes }).digest(),
    Buffer.from(`\r\n--${boundary}--\r\n`),
  ])
  const request = postRequest('/files', `multipart/form-data; boundary=${boundary}`, body)
  return { request, ending: `{"count":${bytes}}`, connections: 2, requestsEach: 4 }
}
