import { describe, expect, it } from 'vitest'
import type { RpcError } from '../../../../src/base/errors.ts'
import { unresponsiveAttemptOf } from '../../../../src/rpc/api/call-failure.ts'
import type { ConnectionEnd } from '../../../../src/rpc/channel/caller/client-side.ts'
import { readU32 } from '../../../../src/rpc/wire/bytes.ts'
import { FrameKind, LENGTH_BYTES } from '../../../../src/rpc/wire/frame.ts'
import { SessionPair } from '../../../support/rpc/session-pair.ts'

const SWEEP_MS = 25

describe('a connection to an unresponsive callee', () => {
  it('is pinged, reported as unresponsive and then closed, and its calls fail with executed maybe', () => {
    const { connection, owner, call, run, sent } = connected()
    const long = call(60_000)
    run(1_975)
    expect([sent(FrameKind.ping), owner.quiet]).toEqual([1, 0])
    run(2_100)
    expect([sent(FrameKind.ping), owner.quiet]).toEqual([1, 1])
    run(10_900)
    expect([connection.stats().state, long.error]).toEqual(['ready', undefined])
    run(11_200)
    expect(long.error).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe', message: 'no answer to a ping' })
    expect(owner.ends).toMatchObject([{ wasReady: true, unexpected: true }])
  })

  it('fails a call at its deadline if that comes first', () => {
    const { call, run, owner } = connected()
    const short = call(500)
    run(525)
    expect(short.error).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'maybe' })
    // No call is pending any more, but the ping must still be answered, because the next call would fail too.
    run(1_600)
    expect(owner.quiet).toBe(1)
    run(10_700)
    expect(owner.ends).toHaveLength(1)
  })

  it('is closed one second after membership declares the callee dead', () => {
    const { connection, call, run, owner } = connected()
    const long = call(60_000)
    run(3_000)
    connection.liveness.probe()
    run(3_975)
    expect(long.error).toBeUndefined()
    run(4_025)
    expect(long.error).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
    expect(owner.ends).toHaveLength(1)
  })

  it('stays open while the callee is known to be busy, and for one more second afterwards', () => {
    const { call, run, clock, owner } = connected()
    const long = call(60_000)
    clock.isBusy = true
    run(30_000)
    expect([long.error, owner.ends]).toEqual([undefined, []])
    clock.isBusy = false
    run(30_900)
    expect([long.error, owner.ends]).toEqual([undefined, []])
    run(32_100)
    expect(long.error).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
  })

  it('lets idempotent calls fail over at half their timeout, and at most ten seconds after the ping', () => {
    const { call, run, clock } = connected()
    clock.isBusy = true
    const calls = { short: call(5_000, true), usual: call(15_000, true), long: call(60_000, true), once: call(60_000) }
    const leftAt: Record<string, number> = {}
    while (clock.real < 29_000) {
      run(clock.real + SWEEP_MS)
      for (const [name, { error }] of Object.entries(calls))
        if (unresponsiveAttemptOf(error) !== undefined) leftAt[name] ??= clock.real
    }
    expect(leftAt).toEqual({ short: 2_500, usual: 7_500, long: 11_025 })
    expect(calls.once.error).toBeUndefined()
  })

  it('does not count a stall of this process against the callee', () => {
    const { call, run, stall, receive, owner, clock } = connected()
    const long = call(300_000)
    run(5_000)
    stall(60_000)
    run(clock.real + 5_900)
    expect([long.error, owner.ends]).toEqual([undefined, []])
    receive(FrameKind.pong)
    run(clock.real + 10_000)
    expect([long.error, owner.ends]).toEqual([undefined, []])
    run(clock.real + 2_000)
    expect(long.error).toMatchObject({ code: 'CONNECTION_LOST' })
  })

  it('stays open as long as the callee keeps reading', () => {
    const { call, run, link, owner, clock } = connected()
    const long = call(300_000)
    link.unsent = 1_000_000
    for (let at = 0; at < 60_000; at += 1_000) {
      link.sent += 10_000
      run(at)
    }
    expect([long.error, owner.ends]).toEqual([undefined, []])
    run(clock.real + 12_000)
    expect(long.error).toMatchObject({ code: 'CONNECTION_LOST' })
  })

  it('is reported every connectMs while it has not opened, not counting stalls', () => {
    const { connection, run, stall, owner, clock } = connected(false)
    run(1_000)
    stall(30_000)
    run(clock.real + 500)
    expect(owner.quiet).toBe(0)
    run(clock.real + 600)
    expect(owner.quiet).toBe(1)
    run(clock.real + 2_100)
    expect([owner.quiet, owner.ends, connection.isReady]).toEqual([2, [], false])
  })
})

/** Creates a client side whose callee sends only what the test injects, on a clock that can stall. */
function connected(isOpen = true) {
  const clock = { real: 0, steady: 0, isBusy: false }
  const frames: number[] = []
  const owner = { quiet: 0, ends: [] as ConnectionEnd[] }
  const pair = new SessionPair({
    caller: { now: () => clock.real, steadyNow: () => clock.steady, isBusy: () => clock.isBusy },
    owner: {
      connectionUnresponsive: () => owner.quiet++,
      connectionClosed: (_connection, end) => owner.ends.push(end),
    },
  })
  const { caller: connection, callerLink: link } = pair
  link.end = () => connection.handleClose(undefined)
  link.destroy = () => connection.handleClose(undefined)
  if (isOpen) pair.handshake()
  const sent = (kind: number): number => {
    const bytes = link.take()
    for (let at = 0; at < bytes.length; at += LENGTH_BYTES + readU32(bytes, at))
      frames.push(bytes[at + LENGTH_BYTES] ?? 0)
    return frames.filter((each) => each === kind).length
  }
  const call = (timeoutMs: number, idempotent = false): { readonly error: RpcError | undefined } => {
    const started = pair.start({ deadlineAt: clock.real + timeoutMs, timeoutMs, idempotent }, clock.real)
    sent(FrameKind.request)
    return {
      get error() {
        return started.outcome !== undefined && 'error' in started.outcome ? started.outcome.error : undefined
      },
    }
  }
  /** Advances the clock to this time, and sweeps regularly on the way. */
  const run = (until: number): void => {
    while (clock.real < until) {
      clock.real += SWEEP_MS
      clock.steady += SWEEP_MS
      connection.sweep(clock.real)
    }
  }
  const stall = (ms: number): void => {
    clock.real += ms
  }
  return {
    connection,
    owner,
    link,
    clock,
    call,
    run,
    stall,
    receive: (kind: number) => pair.forgeAnswer(kind, 0),
    sent,
  }
}
