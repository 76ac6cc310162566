/** Creates and connects the components of the membership core: first plain SWIM, and then shoal's two extensions. */
import { Admission } from './admission/pending.ts'
import { NameConflict } from './conflict/name-conflict.ts'
import type { SwimOptions } from './core/swim-contract.ts'
import { Gossip } from './gossip/gossip.ts'
import { UserMessages } from './gossip/user-messages.ts'
import { LoadControl } from './load/load.ts'
import { Prober } from './probe/probe.ts'
import { Responder } from './probe/responder.ts'
import { UserPinger } from './probe/user-ping.ts'
import type { SwimContext } from './state/context.ts'
import { State } from './state/state.ts'
import { PushPuller, type PushPullParts } from './sync/push-pull.ts'
import { Reconnector } from './sync/reconnect.ts'
import { Monitor } from './verify/monitor.ts'
import { Verifier } from './verify/verifier.ts'

export interface SwimParts {
  readonly admission: Admission
  readonly state: State
  readonly sync: PushPuller
  readonly reconnector: Reconnector
  readonly prober: Prober
  readonly pinger: UserPinger
  readonly responder: Responder
  readonly conflict: NameConflict
  readonly gossip: Gossip
  readonly users: UserMessages
  /** The extensions. They are absent in the simulator's model of memberlist. */
  readonly load?: LoadControl
  readonly verifier?: Verifier
  readonly monitor?: Monitor
}

export function createParts(context: SwimContext, options: SwimOptions, now: number): SwimParts {
  const parts = createPlainParts(context, options, now)
  const { state, sync, prober } = parts
  const load = new LoadControl(context, state, sync)
  const verifier = new Verifier(context, { state, sync, isWarmingUp: (entry, at) => load.isWarmingUp(entry, at) })
  const monitor = new Monitor(context, { state, verifier, prober, load })
  context.load = load
  context.verifier = verifier
  return { ...parts, load, verifier, monitor }
}

/** Creates the components without verification and load control. */
export function createPlainParts(context: SwimContext, options: SwimOptions, now: number): SwimParts {
  const { config, random } = context
  const { payload, amongSerf: isGuest = false } = options
  // The random offsets keep nodes that start together from probing and exchanging state in step.
  const firstProbeAt = now + random() * config.probeIntervalMs
  const firstExchangeAt = now + random() * config.pushPullIntervalMs
  const admission: Admission = new Admission(context, options, (alive, at) => state.handleAlive(alive, at))
  const state = new State(context, admission, now)
  const onList: PushPullParts['onList'] = (nodes, isJoinReply, at) => {
    state.handleList(nodes, isJoinReply, at)
    conflict.handleList(nodes, isJoinReply, at)
  }
  const sync = new PushPuller(context, { state, admission, payload, onList }, firstExchangeAt)
  const reconnector = new Reconnector(context, state, sync, now)
  const prober = new Prober(context, state, sync, firstProbeAt)
  const pinger = new UserPinger(context, prober, sync)
  const responder = new Responder(context, reconnector, now)
  const conflict = new NameConflict(context, { local: state.local, sync })
  const gossip = new Gossip(context, { state, prober }, now)
  const users = new UserMessages(context, { payload, gossip, sync, isGuest, leave: (at) => state.local.leave(at) })
  return { admission, state, sync, reconnector, prober, pinger, responder, conflict, gossip, users }
}
