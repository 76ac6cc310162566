/** The part of shoal that the soak uses. The previous release has the same exports, so one program runs on both. */
export { createEdge } from '../../src/http/index.js'
export { createClient, createNode, defineService, isRpcError, method, RpcError, stream } from '../../src/index.js'
export { runOnce } from '../../src/once/index.js'
