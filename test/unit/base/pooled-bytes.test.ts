/** Bytes that are kept for long must not be slices of Node's buffer pool, because each slice keeps a block of 64 KiB. */
import { EventEmitter } from 'node:events'
import { expect, it } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import { unpooled } from '../../../src/base/owned-bytes.ts'
import { parseText } from '../../../src/http/values.ts'
import { type LinkHandler, readTlsRecords } from '../../../src/rpc/channel/socket.ts'
import { decode, encode } from '../../../src/socket-io/message.ts'

/** Returns the content of a buffer, and the size of the memory that it keeps. */
const described = (bytes: unknown) => Buffer.isBuffer(bytes) && [String(bytes), bytes.buffer.byteLength]

it('unpooled copies a slice, and returns a buffer that has its own memory', () => {
  const own = unpooled(Buffer.from('abc'))
  expect(described(own)).toEqual(['abc', 3])
  expect(unpooled(own)).toBe(own)
})

it('the bytes of a Socket.IO message from another server, which recovery keeps, have their own memory', () => {
  const { answer } = decode(encode({ id: 1, answer: Buffer.from('abc') })) as { answer: unknown }
  expect(described(answer)).toEqual(['abc', 3])
})

it('the bytes of an HTTP input, which an open stream keeps, have their own memory', () => {
  expect(described(parseText('bytes', btoa('abc')))).toEqual(['abc', 3])
})

it.each([['abc'], ['a', 'bc']])(
  'the TLS records that an idle connection keeps have their own memory: %j',
  (...records) => {
    const socket = new EventEmitter()
    const received: unknown[] = []
    const handler = { handleBytes: (chunk: Uint8Array) => void received.push(described(chunk)) } as Partial<LinkHandler>
    const clock = { monotonicMs: () => 60_000, setImmediate: () => {} } as unknown as Clock
    readTlsRecords(socket as never, handler as LinkHandler, clock)
    for (const record of records) socket.emit('data', Buffer.from(record))
    socket.emit('close')
    expect(received).toEqual([['abc', 3]])
  },
)
