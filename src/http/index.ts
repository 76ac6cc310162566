/** `shoal/http`: an HTTP gateway that exposes the methods of contracts as routes, with an OpenAPI document. */

export type { HttpOptions } from '../rpc/index.ts'
export { createGateway, type Gateway } from './gateway.ts'
export type { GatewayOptions, RequestTarget } from './gateway-options.ts'
export type { UploadedFile } from './input/forms.ts'
export type { OpenApiInfo } from './openapi/openapi.ts'
export { type ResponseOptions, setResponse } from './responses/set-response.ts'
