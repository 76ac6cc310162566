/** The door of `shoal/http`: methods of contracts as routes of a web server. */

export type { HttpOptions } from '../rpc/index.js'
export { createEdge, type Edge, type EdgeOptions, type RequestTarget } from './edge.js'
export type { OpenApiInfo } from './openapi.js'
