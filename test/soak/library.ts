/** The part of shoal that the soak uses. One program runs on this version and on the previous release. */
export { createGateway } from '../../src/http/index.js'
export {
  createClient,
  createNode,
  defineService,
  event,
  isRpcError,
  method,
  RpcError,
  stream,
} from '../../src/index.js'
export { keyedState, sqliteStore, withAlarms } from '../../src/keyed/index.js'
export { runOnce } from '../../src/once/index.js'
