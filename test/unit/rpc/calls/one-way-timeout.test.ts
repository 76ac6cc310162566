/** How long the handler of a one-way call may run. */
import { describe, expect, it } from 'vitest'
import { currentCall, defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

describe.each(['local', 'remote', 'by name', 'broadcast', 'client', 'via'])('a one-way call (%s)', (way) => {
  it.each([
    [600, 600_000],
    [30, 1_000],
    [30, undefined],
  ])('is aborted after %i s if the timeout of its contract is %s', async (seconds, timeout) => {
    await using net = createTestNetwork({ latencyMs: 1 })
    const Reports = defineService('reports', { version: '1.0.0' }, { build: method<[], void>({ timeout }) })
    const [web, worker] = [await net.node(), await net.node()]
    worker.on('fault', () => {})
    let signal: AbortSignal | undefined
    let remainingMs = 0
    await worker.provide(Reports, {
      build() {
        signal = currentCall()?.signal
        remainingMs = currentCall()?.remaining() ?? 0
        return new Promise((resolve) => signal?.addEventListener('abort', () => resolve()))
      },
    })
    await net.settled()
    const isClient = way === 'client' || way === 'via'
    const caller = isClient
      ? await net.client(way === 'via' ? { via: worker.name } : {})
      : way === 'local'
        ? worker
        : web
    if (way === 'by name') await net.run(web.callCb('reports', 'build', [], { oneWay: true }))
    else if (way === 'broadcast') await net.run(caller.stub(Reports, { all: true, oneWay: true }).build())
    else await net.run(caller.stub(Reports, { oneWay: true }).build())
    await net.advance(seconds * 1_000 - 1_000)
    expect(Math.round(remainingMs / 1_000)).toBe(seconds)
    expect(signal?.aborted).toBe(false)
    await net.advance(2_000)
    expect(signal?.aborted).toBe(true)
  })
})
