/** `shoal/http`: an HTTP gateway that exposes the methods of contracts as routes, with an OpenAPI document. */

export type { HttpOptions } from '../rpc/index.js'
export { createGateway, type Gateway } from './gateway.js'
export type { GatewayOptions, RequestTarget } from './gateway-options.js'
export type { UploadedFile } from './input/forms.js'
export type { OpenApiInfo } from './openapi/openapi.js'
export { type ResponseOptions, setResponse } from './responses/set-response.js'
