/**
 * A model of plain memberlist, for comparisons and for simulated mixed clusters. It is the real membership core without
 * its two extensions, verification and load control. A few smaller additions that are not behind an interface are
 * switched off here.
 */
import { isLive } from '../../src/membership/core/member.ts'
import type { SwimContext } from '../../src/membership/state/context.ts'
import { createParts, createPlainParts, type SwimParts } from '../../src/membership/swim-parts.ts'

export type CreateParts = typeof createParts
export type Loop = 'probe' | 'gossip'

export interface Model {
  readonly memberlistOnly?: boolean | undefined
  /** Whether this loop may run now. In memberlist, a blocked send stops both loops while suspicions keep timing out. */
  readonly mayRun?: ((loop: Loop) => boolean) | undefined
}

/**
 * Serf retries a dead member a sixth as often as shoal does in the first ten minutes, and no simulation lasts longer.
 */
const RECONNECT_SHARE = 1 / 6

export function partsOf({ memberlistOnly = false, mayRun }: Model): CreateParts {
  return (context, options, now) => {
    if (mayRun !== undefined) {
      context.timers.isSuspended = (kind) =>
        kind === 'gossip'
          ? !mayRun('gossip')
          : (kind === 'probeInterval' || kind === 'probeTimeout') && !mayRun('probe')
    }
    if (!memberlistOnly) return createParts(context, options, now)
    const parts = createPlainParts(context, options, now)
    removeAdditions(parts, context)
    return parts
  }
}

function removeAdditions({ state, reconnector, sync, gossip }: SwimParts, { config, random }: SwimContext): void {
  const nothing = (): void => {}
  // memberlist does not help a suspect to refute, and a confirmation can end a suspicion at once.
  state.correctSender = nothing
  state.warnSuspect = nothing
  const confirm = state.suspicions.confirm.bind(state.suspicions)
  state.suspicions.confirm = (name, accuser, now) => confirm(name, accuser, now - config.probeIntervalMs)

  // Serf reconnects only to dead members, by push/pull and at a slow rate.
  reconnector.handleDeparture = nothing
  reconnector.setUnreachableSeeds = nothing
  sync.repeatIfDown = nothing
  const reconnect = sync.reconnect.bind(sync)
  sync.reconnect = (entry) => {
    if (entry.state === 'dead' && random() < RECONNECT_SHARE) reconnect(entry)
  }

  // Gossip that is sent to a suspect counts toward the transmit limit.
  gossip.isCounted = isLive

  // A death that a node has detected itself gets no priority.
  const addUpdate = gossip.addUpdate.bind(gossip)
  gossip.addUpdate = ({ message, own }, now, onFinished) => {
    const isDeath = message.type === 'dead' && message.from !== message.node
    addUpdate({ message, own: own && !isDeath }, now, onFinished)
  }
}
