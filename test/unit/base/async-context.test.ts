import { AsyncLocalStorage } from 'node:async_hooks'
import type { Socket } from 'node:net'
import { describe, expect, it } from 'vitest'
import { captureContext } from '../../../src/base/async-context.ts'
import { dialOver } from '../../../src/rpc/channel/socket.ts'
import { RealTime, type TimeSource } from '../../../src/testing/time-source.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

const request = new AsyncLocalStorage<string>()

describe('the async context', () => {
  it.each<[string, TimeSource]>([
    ['the system', new RealTime()],
    ['a test network', new VirtualTime()],
  ])('of a timer callback does not belong to the request that set the timer: %s', async (_of, time) => {
    const seen: (string | undefined)[] = []
    const record = (): unknown => seen.push(request.getStore())
    await request.run('of a request', async () => {
      time.clock.setImmediate(record)
      time.clock.setTimeout(record, 1)
      const timer = time.clock.setInterval(record, 1)
      expect(await time.until(() => seen.length > 3, 60_000)).toBe(true)
      time.clock.clearTimer(timer)
      expect(request.getStore()).toBe('of a request')
    })
    expect(new Set(seen)).toEqual(new Set([undefined]))
  })

  it('of a connection does not belong to the request that opened it', () => {
    const seen: (string | undefined)[] = []
    const dial = dialOver(() => {
      seen.push(request.getStore())
      return { on: () => {} } as unknown as Socket
    })
    const handler = { handleOpen() {}, handleBytes() {}, handleDrain() {}, handleClose() {} }
    request.run('of a request', () => dial({ host: '127.0.0.1', port: 1 }, handler, 'a'))
    expect(seen).toEqual([undefined])
  })

  it('of an isolated call does not belong to the request that loaded the package', async () => {
    const freshCopy = '../../../src/base/async-context.ts?during-a-request'
    const { outsideCalls, inIsolatedContext } = await request.run('first request', () => import(freshCopy))
    const read = async (): Promise<string | undefined> => {
      await Promise.resolve()
      return request.getStore()
    }
    expect(await request.run('second request', () => outsideCalls(read))).toBe('first request')
    expect(await request.run('second request', () => inIsolatedContext(read))).toBeUndefined()
  })

  it('can be captured, and changing one captured context does not affect another', () => {
    const [first, second] = ['first', 'second'].map((name) => request.run(name, captureContext))
    // Whether the first context itself keeps the change depends on the version of Node.js.
    first?.(() => request.enterWith('changed'))
    expect(second?.(() => request.getStore())).toBe('second')
    expect(request.getStore()).toBeUndefined()
  })
})
