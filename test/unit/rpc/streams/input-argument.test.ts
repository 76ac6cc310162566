import { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { findInput } from '../../../../src/rpc/streams/user-streams.ts'

describe('a stream argument whose call has ended', () => {
  it('is destroyed without an unhandled error if it was never opened', async () => {
    const given = new Readable({ read() {} })
    const closed = new Promise<void>((resolve, reject) => given.once('close', resolve).once('error', reject))
    findInput(['name', given])?.release()
    await closed
    expect(given.destroyed).toBe(true)
  })

  it('is left to its reader if it was opened', () => {
    const given = new Readable({ read() {} })
    const input = findInput([given])
    input?.open()
    input?.release()
    expect(given.destroyed).toBe(false)
    given.destroy()
  })

  it('stays open if it is a socket, an HTTP request or a duplex stream, which may still carry a response', () => {
    const socket = new Socket()
    for (const given of [socket, new IncomingMessage(socket), new PassThrough()]) {
      findInput([given])?.release()
      expect(given.destroyed).toBe(false)
    }
    socket.destroy()
  })

  it('is never started if it is a generator', () => {
    let begun = 0
    async function* numbers(): AsyncGenerator<number> {
      begun++
      yield 1
    }
    const input = findInput([numbers()])
    input?.release()
    expect(begun).toBe(0)
    expect(() => input?.open()).toThrow('another attempt')
  })
})
