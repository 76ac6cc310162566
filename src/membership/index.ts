/** The membership module, as the other modules of shoal import it. A name that is added here is not published. */

export { type FollowOptions, followAddress, type MaybeFound, untilFound } from './advertise/follow.js'
export { isLocalAddress, isLoopback, isWildcard, sourceAddressFor } from './advertise/interfaces.js'
export {
  adviceForInterface,
  hasHostName,
  type ResolvedAddress,
  reaches,
  resolveAdvertise,
  resolveBind,
  resolveNetwork,
  untilBindable,
} from './advertise/resolve.js'
export { broadcastRoom, DEFAULT_PORT } from './binding.js'
export { faultOf, missingAddress } from './fault.js'
export * from './public.js'
export { explainResults, NO_OTHER_NODE } from './seeds/seed.js'
export { splitSeeds } from './seeds/seed-list.js'
export { hostsOfSeeds } from './seeds/seed-lookup.js'
