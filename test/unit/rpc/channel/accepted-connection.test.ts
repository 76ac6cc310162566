/** Tests the deferred input of an incoming connection, and what happens to that input when the connection closes. */
import { describe, expect, it, vi } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { FrameKind, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'
import { ManualEventLoop } from '../../../support/rpc/manual-event-loop.ts'
import { ScriptedServices } from '../../../support/rpc/scripted-services.ts'
import { rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'

describe('an incoming connection with deferred input', () => {
  /** Creates a server side and the bytes of four requests for it. Each handler takes 5 ms. */
  function accepted(receivedBytesMax: number, answer?: unknown) {
    const loop = new ManualEventLoop()
    const arrived: unknown[] = []
    const deadlines: number[] = []
    const ended: string[] = []
    const services = new ScriptedServices(
      ({ call, settle }) => {
        arrived.push(call.args[0])
        deadlines.push(call.deadlineAt)
        loop.now += 5
        if (answer !== undefined) settle({ ok: true, value: answer })
      },
      (reason) => ended.push(reason),
    )
    const now = (): number => loop.now
    const onClosed = vi.fn()
    const pair = new SessionPair({
      callee: { turns: loop.scheduler, services, now, steadyNow: now, onClosed },
      calleeLimits: { receivedBytesMax },
    })
    pair.handshake()
    const calls = [1, 2, 3, 4].map((id) => {
      pair.start({ args: [id] })
      return pair.callerLink.take()
    })
    const { callee: connection, calleeLink: link, counters } = pair
    const { received: budget, budget: memory } = pair.calleeMemory
    return { loop, connection, calls, counters, budget, arrived, deadlines, ended, link, memory, onClosed }
  }

  it('pauses reading, and processes a chunk that still arrives after the deferred input', async () => {
    const { loop, connection, calls, budget, arrived, link } = accepted(1e6)
    const [first, second, third, fourth] = calls
    const chunk = concatBytes([first!, second!, third!])
    connection.handleBytes(chunk, chunk.length)
    expect([arrived, link.isReading]).toEqual([[1], false])
    expect(budget.taken).toBe(second!.length + third!.length)
    connection.handleBytes(fourth!, fourth!.length)
    await loop.runUntilIdle()
    expect([arrived, link.isReading, budget.taken]).toEqual([[1, 2, 3, 4], true, 0])
  })

  it('counts deadlines from when the requests arrived', async () => {
    const { loop, connection, calls, deadlines } = accepted(1e6)
    const chunk = concatBytes(calls)
    connection.handleBytes(chunk, chunk.length)
    await loop.runUntilIdle()
    expect(loop.now).toBe(20)
    expect(deadlines).toEqual([1_000, 1_000, 1_000, 1_000])
  })

  it('is closed if the input exceeds the memory budget, and releases the memory when it closes', () => {
    const small = accepted(10)
    const chunk = concatBytes(small.calls)
    small.connection.handleBytes(chunk, chunk.length)
    expect([small.counters.snapshot(), small.link.isOpen]).toEqual([{ 'too-many-bytes-held': 1 }, false])
    const large = accepted(1e6)
    large.connection.handleBytes(chunk, chunk.length)
    expect(large.budget.taken).toBeGreaterThan(0)
    large.connection.handleClose({ code: 'ECONNRESET', message: 'reset' })
    expect(large.budget.taken).toBe(0)
  })

  it('processes the input after a graceful close, but not after it was destroyed', async () => {
    for (const isCut of [false, true]) {
      const { loop, connection, calls, budget, arrived, ended } = accepted(1e6)
      const chunk = concatBytes(calls)
      connection.handleBytes(chunk, chunk.length)
      if (isCut) connection.destroy()
      connection.handleClose(undefined)
      await loop.runUntilIdle()
      expect([arrived, budget.taken]).toEqual([isCut ? [1] : [1, 2, 3, 4], 0])
      expect(ended).toEqual(arrived.map(() => 'caller-lost'))
    }
  })

  it('stops at the first protocol violation after the caller has closed', async () => {
    const { loop, connection, calls, budget, arrived, onClosed } = accepted(1e6)
    const chunk = concatBytes([calls[0]!, calls[1]!, rawFrame(FrameKind.reply, 1), calls[2]!])
    connection.handleBytes(chunk, chunk.length)
    connection.handleClose(undefined)
    await loop.runUntilIdle()
    expect([arrived, budget.taken]).toEqual([[1, 2], 0])
    expect(onClosed).toHaveBeenCalledOnce()
  })

  it('cancels its calls once, when the caller is refused rather than when the socket closes', () => {
    const { connection, calls, counters, ended } = accepted(1e6)
    connection.handleBytes(calls[0]!, calls[0]!.length)
    const tinyFragment = rawFrame(FrameKind.request | MORE_FLAG, 9, new Uint8Array(10))
    connection.handleBytes(tinyFragment, tinyFragment.length)
    expect([connection.stats().state, counters.snapshot(), ended]).toEqual([
      'refused',
      { 'piece-too-small': 1 },
      ['caller-lost'],
    ])
    connection.handleClose(undefined)
    expect(ended).toEqual(['caller-lost'])
  })

  it('releases the budget for sent replies on a link that emits no drain event, such as TLS', () => {
    const { connection, calls, link, memory } = accepted(1e6, 'done')
    link.unsent = 100
    connection.handleBytes(calls[0]!, calls[0]!.length)
    connection.flush()
    connection.sweep(0)
    expect([memory.heldBy(connection), connection.isSending()]).toEqual([100, true])
    link.unsent = 0
    connection.sweep(0)
    expect([memory.heldBy(connection), connection.isSending()]).toEqual([0, false])
  })

  it('buffers no replies for a caller that has closed', async () => {
    const { loop, connection, calls, arrived } = accepted(1e6, 'x'.repeat(100_000))
    const chunk = concatBytes(calls)
    connection.handleBytes(chunk, chunk.length)
    connection.handleClose(undefined)
    const unsent: number[] = []
    while (!loop.isIdle) {
      await loop.turn()
      unsent.push(connection.stats().unsentBytes)
    }
    expect(arrived).toEqual([1, 2, 3, 4])
    expect(Math.max(...unsent)).toBe(0)
  })
})

it('the connection that holds most memory cannot exceed the budget of the node or evict a smaller connection', () => {
  const node = new ByteBudget(100)
  const evict = vi.fn()
  const [large, small] = [new ByteBudget(100, node, evict), new ByteBudget(100, node, evict)]
  expect([large.tryTake(70), small.tryTake(20), large.tryTake(20)]).toEqual([true, true, false])
  expect([large.taken, node.taken]).toEqual([70, 90])
  expect(evict).not.toHaveBeenCalled()
})
