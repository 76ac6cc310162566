/**
 * Injects every kind of failure at every stage of a call, and checks the error code, `executed`, and that nothing
 * leaks. It uses real sockets, and really stops or kills a relay process where a fake would not do.
 */
import { getEventListeners } from 'node:events'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { FrameKind } from '../../../src/rpc/wire/frame.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { CallScene, callerOf, outcomeOf, type SceneOptions, STAGES, type Stage } from '../../support/rpc/call-scene.ts'
import { ScriptedCallee } from '../../support/rpc/scripted-callee.ts'
import { until } from '../../support/until.ts'

const FAULTS = ['refuse', 'reset', 'blackHole', 'slow', 'crash', 'cancel', 'deadline', 'drain', 'close'] as const
type Fault = (typeof FAULTS)[number]

interface Cell {
  /** `ok`, or the code and `executed`. */
  readonly end: string
  readonly inject: (scene: CallScene) => unknown
  readonly options?: SceneOptions
}

/** Each entry is a test case, or the reason why that combination cannot occur. */
type Table = Readonly<Record<Fault, Readonly<Record<Stage, Cell | string>>>>

const RELAYED: SceneOptions = { relayed: true }
const TIMEOUT_MS = 1_000

const cell = (end: string, inject: Cell['inject'], more: Partial<Cell> = {}): Cell => ({
  end,
  inject,
  ...more,
})

/** Injects the same fault at every stage, and expects the `executed` value of that stage. */
function row(code: string, inject: Cell['inject'], more: Partial<Cell> = {}): Record<Stage, Cell> {
  const executed: Record<Stage, string> = {
    dial: 'no',
    hello: 'no',
    queued: 'no',
    written: 'maybe',
    executing: 'maybe',
    replying: 'maybe',
    streaming: 'yes',
  }
  const cells = STAGES.map((stage) => [stage, cell(`${code} ${executed[stage]}`, inject, more)])
  return Object.fromEntries(cells) as Record<Stage, Cell>
}

const reset = (scene: CallScene): unknown => scene.peer?.socket.resetAndDestroy()
const stop = ({ relay }: CallScene): void => relay?.stop()
const nothing = (): void => {}
const after = async (ms: number, work: () => unknown): Promise<void> => {
  await new Promise((resolve) => setTimeout(resolve, ms))
  await work()
}
const lost = row('CONNECTION_LOST', reset)
const unresponsive = row('CONNECTION_LOST', stop, { options: RELAYED })
const dead = row('CONNECTION_LOST', ({ relay }) => relay?.kill(), { options: RELAYED })

const TABLE: Table = {
  refuse: {
    dial: cell('UNREACHABLE no', nothing), // See `failedDial`: nothing listens on the port.
    hello: cell('UNREACHABLE no', ({ peer }) => peer?.refuse(0, 'UNREACHABLE', 'no')),
    queued: cell('CONNECTION_LOST no', ({ peer }) => peer?.refuse(0, 'UNREACHABLE', 'no')),
    written: cell('UNAVAILABLE no', ({ peer, id }) => peer?.refuse(id, 'UNAVAILABLE', 'no')),
    executing: cell('REMOTE yes', ({ callee }) => callee?.fail()), // This handler has started, so it fails instead of refusing.
    replying: cell('CONNECTION_LOST maybe', ({ peer }) => peer?.refuse(0, 'UNREACHABLE', 'no')),
    // An item has arrived, so the call has run, whatever the callee claims.
    streaming: cell('UNAVAILABLE yes', ({ peer, id }) => peer?.refuse(id, 'UNAVAILABLE', 'no')),
  },
  reset: {
    ...lost,
    dial: cell('UNREACHABLE no', nothing), // See `failedDial`: the connection is accepted and reset immediately.
    hello: cell('UNREACHABLE no', reset),
    executing: cell('CONNECTION_LOST maybe', ({ relay }) => relay?.reset(), { options: RELAYED }),
  },
  blackHole: {
    ...unresponsive,
    // There is no other instance, so the call may use its whole timeout to connect.
    dial: cell('DEADLINE_EXCEEDED no', nothing, { options: { ...RELAYED, timeout: 2_500 } }),
    hello: cell('DEADLINE_EXCEEDED no', stop, { options: { ...RELAYED, timeout: 2_500 } }),
    queued: cell('CONNECTION_LOST no', stop, { options: RELAYED }),
  },
  slow: {
    // The unanswered SYN is retransmitted after a second.
    dial: cell('ok', ({ relay, peer }) => answering(peer, () => after(300, () => relay?.continue())), {
      options: { ...RELAYED, limits: { connectMs: 20_000 } },
    }),
    hello: cell('ok', ({ peer }) => answering(peer, () => after(300, () => peer?.welcome()))),
    queued: cell('ok', ({ peer }) => answering(peer, () => after(300, () => peer?.socket.resume()))),
    written: cell('ok', ({ peer, id }) => after(800, () => peer?.reply(id, 'late'))),
    executing: cell('ok', ({ callee }) => after(800, () => callee?.release())),
    replying: cell('ok', (scene) => after(800, () => scene.replyRest())),
    streaming: cell('ok', (scene) => after(800, () => scene.endStream())),
  },
  crash: {
    ...dead,
    // The retransmitted SYN finds a closed port.
    dial: cell('UNREACHABLE no', ({ relay }) => relay?.kill(), {
      options: { ...RELAYED, limits: { connectMs: 20_000 } },
    }),
    hello: cell('UNREACHABLE no', ({ relay }) => relay?.kill(), { options: RELAYED }),
  },
  cancel: {
    ...row('CANCELLED', ({ abort }) => abort.abort()),
    dial: cell('CANCELLED no', ({ abort }) => abort.abort(), { options: RELAYED }),
  },
  deadline: {
    ...row('DEADLINE_EXCEEDED', nothing, { options: { timeout: TIMEOUT_MS } }),
    dial: cell('DEADLINE_EXCEEDED no', nothing, { options: { ...RELAYED, timeout: TIMEOUT_MS } }),
    // Filling the send buffer takes some time.
    queued: cell('DEADLINE_EXCEEDED no', nothing, { options: { timeout: TIMEOUT_MS } }),
  },
  drain: {
    dial: 'no peer exists yet to announce the drain, so the kernel refuses or drops the SYN, as in the other rows',
    hello: cell('UNREACHABLE no', ({ peer }) => peer?.socket.end()),
    queued: cell('UNAVAILABLE no', ({ peer }) => peer?.goAway(1)),
    written: cell('UNAVAILABLE no', ({ peer }) => peer?.goAway(0)),
    executing: cell('ok', async ({ callee }) => {
      if (callee === undefined) return
      callee.admission = 'draining'
      const emptied = callee.rpc.drain('test', 20_000)
      callee.release()
      expect(await emptied).toBe(true)
      await callee.rpc.close()
    }),
    replying: cell('ok', (scene) => {
      scene.peer?.goAway(scene.id)
      scene.replyRest()
    }),
    streaming: cell('ok', (scene) => {
      scene.peer?.goAway(scene.id)
      scene.endStream()
    }),
  },
  close: {
    ...row('CLOSED', ({ caller }) => void caller.close()),
    dial: cell('CLOSED no', ({ caller }) => void caller.close(), { options: RELAYED }),
  },
}

/** Makes the peer reply to every further request, and then injects the fault. */
function answering(peer: ScriptedCallee | undefined, inject: () => Promise<void>): Promise<void> {
  peer?.onRequest((id) => peer.reply(id, 'at last'))
  return inject()
}

/** The outcome of each case, for the table that is printed at the end. */
const ends = new Map<string, string>()
const resources = (): Record<string, number> => {
  const counts: Record<string, number> = {}
  for (const kind of process.getActiveResourcesInfo()) counts[kind] = (counts[kind] ?? 0) + 1
  return counts
}

/** Waits until the sockets, listeners, timers, processes and pipes of a row have been released. */
async function expectNoLeakedResources(before: Record<string, number>): Promise<void> {
  const extra = (): Record<string, number> => {
    const now = resources()
    return Object.fromEntries(
      Object.keys(now).flatMap((kind) => {
        const more = (now[kind] ?? 0) - (before[kind] ?? 0)
        return more > 0 && kind !== 'Immediate' ? [[kind, more]] : []
      }),
    )
  }
  await until('nothing is left', () => Object.keys(extra()).length === 0, { within: 20_000, show: extra })
}

afterAll(() => {
  const lines = FAULTS.map((fault) => {
    const cells = STAGES.map((stage) => (ends.get(`${fault} ${stage}`) ?? '—').padEnd(34))
    return `${fault.padEnd(10)}${cells.join('')}`
  })
  process.stdout.write(`${' '.repeat(10)}${STAGES.map((stage) => stage.padEnd(34)).join('')}\n${lines.join('\n')}\n`)
})

it('every combination of fault and stage has an expected outcome or a reason why it cannot occur', () => {
  for (const fault of FAULTS) {
    for (const stage of STAGES) {
      const found = TABLE[fault][stage]
      if (typeof found === 'string') expect(found.length, `${fault} ${stage}`).toBeGreaterThan(20)
      else expect(found.end, `${fault} ${stage}`).toMatch(/^(ok|[A-Z_]+ (no|maybe|yes))$/)
    }
  }
})

describe.each(FAULTS)('%s', (fault) => {
  const cells = STAGES.flatMap((stage) => {
    const found = TABLE[fault][stage]
    return typeof found === 'string' ? [] : [{ stage, ...found }]
  })

  // The cases of a row mostly wait, so they run concurrently, and leaks are checked after the last one.
  let before: Record<string, number> = {}
  beforeAll(() => {
    before = resources()
  })
  afterAll(() => expectNoLeakedResources(before))

  it.concurrent.each(cells)('at $stage: $end', async ({ stage, end, inject, options }) => {
    if (stage === 'dial' && (fault === 'refuse' || fault === 'reset')) {
      ends.set(`${fault} ${stage}`, await failedDial(fault === 'refuse', end))
      return
    }
    const scene = await CallScene.at(stage, options)
    try {
      await inject(scene)
      const ended = await scene.ended
      ends.set(`${fault} ${stage}`, ended)
      expect(ended).toBe(end)
      await expectNoLeakedCalls(scene, fault)
    } finally {
      await scene.close()
    }
  })
})

/** Checks that neither side still has a call in flight, a queued call or an abort listener. */
async function expectNoLeakedCalls(scene: CallScene, fault: Fault): Promise<void> {
  const { callee, caller, abort, relay } = scene
  scene.dropFiller()
  const sendsCancel = fault === 'cancel' || fault === 'deadline'
  if (sendsCancel && scene.id > 0) expect(await scene.peer?.received(FrameKind.cancel)).toBe(scene.id)
  expect(getEventListeners(abort.signal, 'abort')).toEqual([])
  expect(scene.inFlight()).toBe(0)
  for (const { connections } of caller.stats().peers.peers)
    for (const { pending } of connections) expect(pending).toBe(0)
  if (callee === undefined) return
  expect(callee.ran).toBe(1)
  // The callee does not know yet that the link is dead.
  if (fault === 'blackHole') await relay?.kill()
  await until('the handler has ended', () => {
    const { inFlight, cancelledRunning } = callee.rpc.stats().handlers
    return inFlight === 0 && cancelledRunning === 0
  })
  expect(callee.rpc.stats().handlers.ignoredCancel).toBe(0)
}

/** A connection attempt that is refused by the kernel, or reset as soon as it is accepted. */
async function failedDial(isRefused: boolean, end: string): Promise<string> {
  const peer = isRefused ? undefined : await ScriptedCallee.listen('callee')
  peer?.onConnection((socket) => socket.resetAndDestroy())
  const caller = callerOf(peer?.port ?? (await freePort()))
  try {
    const failed = await outcomeOf(caller.calls.callCb('test', 'get', [], { nodes: ['callee'] }))
    expect(failed).toBe(end)
    expect(caller.stats().peers).toMatchObject({ inFlight: 0, connections: 0 })
    return failed
  } finally {
    await caller.close()
    await peer?.close()
  }
}
