/** Turns the notices of the membership module into the faults (background errors and warnings) that users see. */

import { MembershipFault, type MembershipFaultCode, unreachable } from '../base/errors.ts'
import type { FaultReasons } from '../base/fault-reasons.ts'
import type { Notice } from './core/effects.ts'
import { explainResults } from './seeds/seed.ts'

/**
 * Returns the fault for a notice, or undefined if the notice is internal. For a stall, `latestCall` is the last call
 * that this node started to serve, and `gcMs` is the part of the stall that was spent in garbage collection.
 * `heapUsed` is the size of the heap as a fraction of its limit.
 */
export function faultOf(
  notice: Notice,
  latestCall?: string,
  gcMs?: number,
  heapUsed?: number,
): MembershipFault | undefined {
  switch (notice.kind) {
    case 'stalled': {
      if (notice.isSuspended) {
        const message = `this node did not run for ${notice.ms} ms: the machine probably slept, or the process was suspended or got no CPU time`
        return fault('STALLED', message, { reason: 'suspended' })
      }
      const reason =
        latestCall === undefined
          ? 'it had not served any call'
          : `the last call that it started was ${latestCall}, which may be unrelated`
      const { ms, laggedMs } = notice
      const what =
        laggedMs === undefined
          ? `the event loop was blocked for ${ms} ms${causeOf(ms, gcMs, heapUsed)}`
          : `sustained event-loop lag: the longest single pause was ${ms} ms, but the event loop was slow for ${laggedMs} ms${causeOfLag(laggedMs, gcMs, heapUsed)}`
      return fault('STALLED', `${what}; ${reason}`, { reason: laggedMs === undefined ? 'pause' : 'sustained-lag' })
    }
    case 'udp-blocked': {
      const { member, address, local } = notice
      const message =
        `'${member}' is reachable over TCP but not over UDP: allow UDP from ${local} to ${address} and back ` +
        'in firewalls, security groups and port mappings'
      return fault('UDP_BLOCKED', message, { member, peer: address, local })
    }
    case 'version-conflict':
      return fault('VERSION_CONFLICT', `${notice.peer}: ${notice.reason}`, notice)
    case 'peer-error':
      return fault('PEER_ERROR', `push/pull with ${notice.peer} failed: ${notice.reason}`, notice)
    case 'member-refused': {
      const { member, address, reason } = notice
      return fault('MEMBER_REFUSED', `'${member}' at ${address} was not admitted: ${reason}`, {
        member,
        peer: address,
        reason,
      })
    }
    case 'merge-refused':
      return fault('MERGE_REFUSED', `the join request from ${notice.peer} was refused: ${notice.reason}`, notice)
    case 'hook-failed':
      return fault('HOOK_FAILED', `the hook ${notice.hook} failed, so the node was refused`, {
        reason: notice.hook === 'admitMember' ? 'admit-member' : 'admit-merge',
        cause: notice.cause,
      })
    case 'socket-error':
      return fault('SOCKET_ERROR', `the gossip socket reported ${notice.code}: ${notice.reason}`, notice)
    case 'seeds-silent': {
      const reason = explainResults(notice.seeds)
      const message =
        `this node could not join any seed and is alone. ${reason}. Check that the seeds are running, can be reached ` +
        "over TCP and UDP, and have the same 'cluster' and 'keys'. This node keeps trying"
      return fault('JOIN_FAILED', message, { reason })
    }
    case 'other-keys': {
      const { peer, reason } = notice
      const message =
        `a node at ${peer} ${OTHER_KEYS[reason]}. It may belong to another deployment with the same cluster name, ` +
        "for example after an address was reused. Only if both nodes belong to one deployment, check their option 'keys'"
      return fault('OTHER_KEYS', message, { peer, reason })
    }
    case 'own-address':
      if (notice.problem === 'missing') return missingAddress(notice.reason ?? '', notice.address)
      return fault('OWN_ADDRESS', explainOwnAddress(notice), {
        local: notice.now ?? notice.address,
        reason: notice.problem,
      })
    case 'snapshot':
      return fault('SNAPSHOT_FAILED', `snapshot ${notice.path}: ${notice.reason}`, { reason: notice.reason })
    case 'foreign-self':
    case 'name-settled':
      return undefined
    default:
      return unreachable(notice)
  }
}

function causeOf(stalledMs: number, gcMs: number | undefined, heapUsed: number | undefined): string {
  if (gcMs === undefined) return ''
  return 2 * gcMs >= stalledMs
    ? `, ${gcMs} ms of it in garbage collection: ${causeOfGc(heapUsed)}`
    : `, only ${gcMs} ms of it in garbage collection: the process was CPU-bound, made a synchronous call, or got no CPU time`
}

function causeOfLag(laggedMs: number, gcMs: number | undefined, heapUsed: number | undefined): string {
  return gcMs !== undefined && 2 * gcMs >= laggedMs
    ? `. Garbage collection took ${gcMs} ms of that time: ${causeOfGc(heapUsed)}`
    : '. The process has more work than CPU time: add instances or CPU, or move CPU-bound work to a worker thread'
}

function causeOfGc(heapUsed = 1): string {
  return heapUsed >= 0.5
    ? 'the process keeps too much in memory, or its heap is too small (--max-old-space-size)'
    : `the heap is only ${Math.ceil(100 * heapUsed)}% full, so the process creates too many objects, or got too little CPU time`
}

/**
 * Returns the fault for a host that is not ready. `placeholder` is the `host:port` that is advertised in the meantime.
 */
export function missingAddress(missing: string, placeholder: string): MembershipFault {
  const message = `${missing}. Until that changes, this node advertises ${placeholder}`
  return fault('OWN_ADDRESS', message, { local: placeholder, reason: 'missing' })
}

const OTHER_KEYS = {
  'bad-seal': 'uses different encryption keys',
  encrypted: 'has keys and this node has none',
  plaintext: 'has no keys, but this node requires encryption',
} as const

function explainOwnAddress({ problem, address, now }: Notice & { readonly kind: 'own-address' }): string {
  if (problem === 'found') return `this node has found its address: it now advertises ${now}`
  if (problem === 'offline')
    return `this machine no longer has the address ${address}, and has no route to the members or seeds on other hosts: this node is unreachable until the network returns, even from this machine`
  if (now !== undefined) {
    const reason =
      problem === 'elsewhere'
        ? `replies sent to ${address} do not reach this node`
        : `this machine no longer has the address ${address}`
    return `${reason}: this node now advertises ${now}`
  }
  const fix = "set 'advertise' to an address that other nodes can reach"
  return problem === 'loopback'
    ? `this node advertises the loopback address ${address}, which other hosts cannot reach: ${fix}`
    : `this machine no longer has the address ${address}, which this node advertises: ${fix}, and 'bind' to match`
}

interface Fields {
  readonly member?: string
  readonly peer?: string
  readonly local?: string
  readonly reason?: string
  readonly cause?: unknown
}

/** A code that covers several causes needs one of its reasons. */
function fault<Code extends MembershipFaultCode>(
  code: Code,
  message: string,
  fields: Fields & (Code extends keyof FaultReasons ? { readonly reason: FaultReasons[Code] } : unknown),
): MembershipFault {
  return new MembershipFault(code, message, fields)
}
