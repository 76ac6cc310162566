import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { describe, expect, it } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { type LinkHandler, readTlsRecords } from '../../../../src/rpc/channel/socket.ts'
import { FrameKind, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { voidCancelled } from '../../../../src/rpc/wire/late-requests.ts'
import { rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'

/** Returns the bytes of three requests and a cancel for the second one, and the length of the first request. */
function asked(pair: SessionPair): { readonly bytes: Uint8Array; readonly firstBytes: number } {
  pair.handshake()
  pair.start({ args: [1] })
  const first = pair.callerLink.take()
  const second = pair.start({ args: [2] })
  pair.start({ args: [3] })
  const others = pair.callerLink.take()
  pair.caller.abort(second.call)
  return { bytes: concatBytes([first, others, pair.callerLink.take()]), firstBytes: first.length }
}

describe('requests that waited unread', () => {
  it('are neither run nor answered if their cancel frame is in the same input', () => {
    const told: unknown[] = []
    const pair = new SessionPair({ callee: { onRefused: (refusal) => told.push(refusal) } })
    const { bytes } = asked(pair)
    pair.now = 1_500
    pair.sendToCallee(bytes)
    expect(pair.arrived.map(({ call }) => call.args[0])).toEqual([1, 3])
    expect([pair.calleeLink.pendingBytes, told]).toEqual([0, []])
  })

  it('are scanned from the next frame boundary if the input starts inside a frame', () => {
    for (const cutAt of [6, 12]) {
      const pair = new SessionPair()
      const { bytes, firstBytes } = asked(pair)
      expect(cutAt).toBeLessThan(firstBytes)
      pair.now = 1
      pair.sendToCallee(bytes.slice(0, cutAt))
      pair.now = 1_500
      pair.sendToCallee(bytes.slice(cutAt))
      expect(pair.arrived.map(({ call }) => call.args[0])).toEqual([1, 3])
    }
  })

  it('are not modified if they are fragmented, although the last fragment looks like a whole request', () => {
    const body = new Uint8Array(8).fill(7)
    const bytes = concatBytes([
      rawFrame(FrameKind.request | MORE_FLAG, 1, body),
      rawFrame(FrameKind.request, 1, body),
      rawFrame(FrameKind.request, 2, body),
      rawFrame(FrameKind.cancel, 1),
      rawFrame(FrameKind.cancel, 2),
    ])
    const before = bytes.slice()
    voidCancelled({ bytes, start: 0, end: bytes.length })
    const changed = [...bytes.keys()].filter((at) => bytes[at] !== before[at])
    const secondAt = 2 * rawFrame(FrameKind.request, 1, body).length
    expect(changed, 'what is left of its time').toEqual([10, 11, 12, 13].map((at) => secondAt + at))
  })
})

describe('the records of a TLS socket', () => {
  function reading() {
    const socket = Object.assign(new EventEmitter(), { readableLength: 0 })
    const immediates: (() => void)[] = []
    let now = 1_000
    const clock: Clock = {
      ...systemClock,
      monotonicMs: () => now,
      setImmediate: (callback) => {
        immediates.push(callback)
        return () => {}
      },
    }
    const chunks: string[] = []
    const handler: LinkHandler = {
      handleBytes: (chunk, length) => chunks.push(Buffer.from(chunk.subarray(0, length)).toString()),
      handleOpen: () => {},
      handleDrain: () => {},
      handleClose: () => {},
    }
    readTlsRecords(socket as Socket, handler, clock)
    const read = (text: string, afterMs = 0): void => {
      now += afterMs
      socket.emit('data', Buffer.from(text))
    }
    const endTurn = (): void => {
      for (const callback of immediates.splice(0)) callback()
    }
    return { socket, chunks, read, endTurn }
  }

  it('are delivered together after a pause, and otherwise one by one', () => {
    const { chunks, read, endTurn } = reading()
    read('a', 1_000)
    read('b')
    expect(chunks).toEqual([])
    endTurn()
    read('c', 1)
    read('d', 1)
    expect(chunks).toEqual(['ab', 'c', 'd'])
  })

  it('are delivered together if the socket had buffered them', () => {
    const { socket, chunks, read, endTurn } = reading()
    read('a', 1_000)
    endTurn()
    socket.readableLength = 2
    read('b', 1)
    socket.readableLength = 0
    read('c')
    endTurn()
    expect(chunks).toEqual(['a', 'bc'])
  })
})
