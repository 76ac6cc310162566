/** `shoal/nestjs`: a transport for NestJS microservices that needs no broker. */

export type { NodeSource, ShoalEvents } from './node-handle.ts'
export { ShoalClient, type ShoalClientOptions } from './shoal-client.ts'
export { ShoalContext } from './shoal-context.ts'
export { ShoalRecord, type ShoalRecordOptions } from './shoal-record.ts'
export { ShoalServer, type ShoalServerOptions } from './shoal-server.ts'
