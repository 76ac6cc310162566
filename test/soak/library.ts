/** The part of shoal that the soak uses. One program runs on this version and on the previous release. */
export { createGateway } from '../../src/http/index.ts'
export {
  createClient,
  createNode,
  defineService,
  event,
  isRpcError,
  method,
  RpcError,
  stream,
} from '../../src/index.ts'
export { keyedState, sqliteStore, withAlarms } from '../../src/keyed/index.ts'
export { runOnce } from '../../src/once/index.ts'
