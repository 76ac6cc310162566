/** The public names of `shoal/rpc`. */

export type { WithAnyHeaders } from '../base/header-collections.js'
export type { BreakingChanges } from './api/breaking-changes.js'
export type { CallCounts, ServiceCounts as Tally } from './api/call-counters.js'
export type {
  BroadcastStubOptions,
  CallCbOptions,
  CallOptions,
  ModuleCallOptions,
  RemoteOptions,
  RetryOptions,
  StreamCbOptions,
  StreamEndReason,
  StreamOptions,
  StubOptions,
} from './api/call-options.js'
export type { CallRequest, Outcome } from './api/call-request.js'
export type { Answer, GivenArgs, GivenName, InputOf, OutputOf, ServiceRef } from './api/call-types.js'
export {
  type Contract,
  type ContractEvent,
  type DefinedContract,
  defineService,
  type EventDefinition,
  event,
  type HttpOptions,
  isContract,
  type Method,
  type MethodOptions,
  type Methods,
  method,
  type ServiceClient,
  type ServiceImpl,
  type Stream,
  type StreamMethodOptions,
  stream,
} from './api/contract.js'
export type { Candidate, Directory, PeerEvidence, Selection } from './api/directory.js'
export type { StandardSchemaV1 } from './api/schemas.js'
export type { NodeResult } from './calls/call.js'
export type { CallObserver, CallSpans, CallTrace } from './calls/call-instrumentation.js'
export type { OutgoingContext, OutgoingMiddleware } from './calls/outgoing-middleware.js'
export type { AnyApi, ApiStub, BroadcastStub, ContractStub } from './calls/stub.js'
export type { ApplicationType } from './codec/application-types.js'
export type { CodecChoice, PayloadCodec } from './codec/codec.js'
export { Rpc, type RpcStats } from './rpc.js'
export { addReplyMetadata } from './serving/add-reply-metadata.js'
export type { Authorize, AuthorizeVerdict } from './serving/authorization.js'
export type { CallContext, MiddlewareContext } from './serving/call-context.js'
export { currentCall, detached } from './serving/current-call.js'
export type { Startable } from './serving/event-calls.js'
export type { ServeTrace } from './serving/instrumented-services.js'
export type { LocalPassing } from './serving/local-calls.js'
export type { Middleware } from './serving/middleware.js'
export type { Admission, HandlersStats, Provided } from './serving/provided.js'
export type { ServedCall as IncomingCall } from './serving/served-call.js'
export type { RpcTlsOptions } from './tls/certificates.js'
export { tryHeadersBytes } from './wire/headers.js'
export type { CallerIdentity, PeerCertificate } from './wire/hello.js'
export type { ReplyMetadata } from './wire/reply-metadata.js'
export type { RpcOptions } from './wiring.js'
