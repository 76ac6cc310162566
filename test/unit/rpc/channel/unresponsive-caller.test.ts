/** Tests incoming connections whose callers have become unresponsive, in virtual time. */
import { expect, it } from 'vitest'
import { FrameKind, LENGTH_BYTES, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { rawFrame, SessionPair, welcomeFrame } from '../../../support/rpc/session-pair.ts'

const SWEEP_MS = 250

/** Creates a connection from the caller `n1` with one running call. */
function accepted() {
  const pair = new SessionPair()
  const { callee: connection, calleeLink } = pair
  const link = { isOpen: true, pings: 0 }
  calleeLink.write = (bytes) => {
    if (bytes[LENGTH_BYTES] === FrameKind.ping) link.pings++
  }
  calleeLink.destroy = () => {
    link.isOpen = false
    connection.handleClose(undefined)
  }
  pair.caller.handleOpen()
  pair.deliver()
  pair.answer(welcomeFrame())
  pair.start({ deadlineAt: 2 ** 31 })
  pair.deliver()
  const run = (untilAt: number): void => {
    for (; pair.now < untilAt; pair.now += SWEEP_MS) connection.sweep(pair.now)
  }
  const cancelled = pair.arrived[0]?.cancelled
  return {
    connection,
    link,
    cancelled,
    counters: pair.counters,
    say: (bytes: Uint8Array) => pair.sendToCallee(bytes),
    run,
  }
}

const FRAGMENT = rawFrame(FrameKind.request | MORE_FLAG, 7, new Uint8Array(2_000))

it('a caller that is declared dead is disconnected if it does not answer a ping within a second', () => {
  const { connection, link, cancelled, counters, run } = accepted()
  run(60_000)
  connection.probe('n3')
  expect([link.pings, link.isOpen]).toEqual([0, true])
  connection.probe('n1')
  run(60_750)
  expect([link.pings, link.isOpen, cancelled]).toEqual([1, true, []])
  run(61_250)
  expect([link.isOpen, cancelled, counters.snapshot()]).toEqual([false, ['caller-lost'], { 'caller-silent': 1 }])
})

it('a caller that answers pings stays connected even if it is declared dead', () => {
  const { connection, link, cancelled, say: send, run } = accepted()
  for (let at = 1_000; at < 60_000; at += 1_000) {
    connection.probe('n1')
    send(rawFrame(FrameKind.pong, 0))
    run(at)
  }
  expect([link.isOpen, cancelled]).toEqual([true, []])
})

it.each([
  ['a message', FRAGMENT],
  ['a frame', FRAGMENT.slice(0, 1_000)],
])('a caller that leaves %s unfinished and sends nothing more is disconnected after 30 s', (_what, bytes) => {
  const { link, counters, say: send, run } = accepted()
  send(bytes)
  run(30_000)
  expect([link.pings, link.isOpen]).toEqual([1, true])
  run(32_000)
  expect([link.isOpen, counters.snapshot()]).toEqual([false, { 'caller-silent': 1 }])
})

it('a caller that sends the rest of a message slowly stays connected', () => {
  const { link, say: send, run } = accepted()
  for (let at = 0; at < 300_000; at += 25_000) {
    send(FRAGMENT)
    run(at)
  }
  expect(link.isOpen).toBe(true)
})

it.each([
  ['a small backlog after stallMs', 1_500, 30_000],
  ['more than twice unsentBytesMax after a sixth of stallMs', 2_500, 5_000],
])('a caller that reads nothing is disconnected with %s', (_when, unsentBytes, limitMs) => {
  const pair = new SessionPair({ calleeLimits: { unsentBytesMax: 1_000, stallMs: 30_000 } })
  pair.handshake()
  pair.start({ deadlineAt: 2 ** 31 })
  pair.deliver()
  pair.calleeLink.unsent = unsentBytes
  pair.arrived[0]?.settle({ ok: true, value: 1 })
  pair.callee.flush()
  const isOpenAt = (now: number): boolean => {
    pair.now = now
    pair.callee.sweep(now)
    return pair.calleeLink.isOpen
  }
  expect([isOpenAt(limitMs), isOpenAt(limitMs + 1)]).toEqual([true, false])
  expect(pair.counters.snapshot()).toEqual({ 'caller-stalled': 1 })
})
