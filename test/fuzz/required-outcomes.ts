/**
 * The outcomes that a long fuzz run must produce to prove anything: rejected input at every layer, and normal cluster
 * activity.
 */
import type { Tally } from './tally.ts'

/** The number of inputs from which a run must have produced every outcome. */
export const REQUIRED_FROM_INPUTS = 100_000

const REQUIRED_DROPS: readonly string[] = [
  ...['bad-crc', 'bad-incarnation', 'bad-label', 'bad-lzw', 'bad-record', 'bad-seal', 'empty', 'encrypted'],
  ...['foreign-user-message', 'malformed', 'address-conflict', 'plaintext', 'too-deep', 'too-large'],
  ...['truncated', 'unexpected-stream', 'unknown-type', 'wrong-label', 'wrong-name'],
].map((reason) => `drop ${reason}`)

const REQUIRED_ACTIVITY: readonly string[] = [
  ...['alive', 'conflict', 'dead', 'join', 'leave', 'reap', 'suspect', 'update'].map((type) => `event ${type}`),
  ...['foreign-self', 'peer-error', 'version-conflict'].map((kind) => `notice ${kind}`),
  ...['up', 'down', 'update'].map((type) => `service ${type}`),
  ...['gap', 'malformed', 'misplaced', 'own', 'stale'].map((reason) => `registry drop ${reason}`),
  ...['ack', 'err', 'ping', 'pushPull', 'user', 'unfinished'].map((end) => `stream ${end}`),
  'checks with a full table of members',
  'checks with suspicions under way',
  'memory measured',
  'most rumours dropped',
  'registry early evicted',
]

/** Returns the required outcomes that never occurred. */
export function missing(tally: Tally): string[] {
  return [...REQUIRED_DROPS, ...REQUIRED_ACTIVITY].filter((what) => tally.of(what) === 0)
}
