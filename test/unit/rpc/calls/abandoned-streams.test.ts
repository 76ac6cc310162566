/** A stream ends when its reader has been garbage-collected, and only then. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { getEventListeners } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { ShoalNode, StreamCbOptions } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { cases } from '../../../support/suite-size.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void

let net: TestNetwork
const callers = new Map<string, ShoalNode>()
/** The labels of the streams whose handlers are running. */
const running = new Set<string>()
let secondItemAllowed = Promise.resolve()

beforeAll(async () => {
  net = createTestNetwork({ seed: 1 })
  const provider = await net.node({ name: 'feed' })
  await provider.provide('feed', {
    async *follow(label: string, isSlow: boolean) {
      running.add(label)
      try {
        yield 0
        if (isSlow) await secondItemAllowed
        for (let n = 1; ; n++) yield n
      } finally {
        running.delete(label)
      }
    },
  })
  callers.set('local', provider).set('remote', await net.node({ name: 'web' }))
  await net.settled()
})
afterAll(() => net.close())

/** Collects garbage and lets finalizers and the network run until the condition holds. */
async function collectUntil(condition: () => boolean): Promise<void> {
  for (let round = 0; round < 10 && !condition(); round++) {
    await nextTurn()
    gc()
    await nextTurn()
    await net.advance(10)
  }
  expect(condition()).toBe(true)
}

describe.each(cases(['remote'], ['local']))('a %s stream', (where) => {
  async function started(label: string, options: StreamCbOptions = {}): Promise<AsyncGenerator<unknown>> {
    const stream = (callers.get(where) as ShoalNode).streamCb('feed', 'follow', [label, label === 'pending'], {
      timeout: Number.POSITIVE_INFINITY,
      ...options,
    })
    await net.run(stream.next())
    return stream
  }

  it('ends when its reader is collected, but not while it is referenced or has a pending read', async () => {
    let allowSecondItem = (): void => {}
    secondItemAllowed = new Promise((resolve) => {
      allowSecondItem = resolve
    })
    const controller = new AbortController()
    const kept = await started('kept')
    const { read, reader } = await started('pending').then((stream) => ({
      read: stream.next(),
      reader: new WeakRef(stream),
    }))
    await started('dropped').then(() => {})
    await started('dropped with a signal', { signal: controller.signal }).then(() => {})

    await collectUntil(() => running.size <= 2 && reader.deref() === undefined)
    expect([...running]).toEqual(['kept', 'pending'])

    allowSecondItem()
    expect(await net.run(read)).toEqual({ done: false, value: 1 })
    await net.until(() => !running.has('pending'))
    expect(await net.run(kept.next())).toEqual({ done: false, value: 1 })
    await kept.return(undefined)
    await net.until(() => running.size === 0)
    expect(controller.signal.aborted).toBe(false)
  })

  it("is freed after its deadline even if the caller's async context refers to the reader", async () => {
    const requests = new AsyncLocalStorage<{ body?: object }>()
    const reader = await requests.run({}, async () => {
      const body = await started('in a context', { timeout: 100 })
      Object.assign(requests.getStore() ?? {}, { body })
      return new WeakRef(body)
    })
    await net.advance(2_000)
    await collectUntil(() => reader.deref() === undefined)
    requests.disable()
  })
})

it('a stream that has just started releases its signal when its node closes', async () => {
  const caller = await net.node({ name: 'closing' })
  await net.settled()
  const { signal } = new AbortController()
  await caller.streamCb('feed', 'follow', ['closing', false], { signal }).next()
  expect(getEventListeners(signal, 'abort')).toHaveLength(1)
  await net.run(caller.close())
  expect(getEventListeners(signal, 'abort')).toHaveLength(0)
})
