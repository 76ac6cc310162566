/**
 * User code that a node runs sees the `AsyncLocalStorage` context and `currentCall()` of its own call, and of no other.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, describe, expect, it } from 'vitest'
import { type CallContext, currentCall, type Middleware, type NodeOptions } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const tenant = new AsyncLocalStorage<string>()
/** Describes the async context of the running code. */
const context = (): string => `${tenant.getStore()} in ${currentCall()?.method}`
const withTenant: Middleware = (call, next) => tenant.run(`tenant of ${call.caller.node}`, next)

const nodes = new TestNodes()
afterEach(() => nodes.close())

async function* ticks(): AsyncGenerator<number> {
  for (let i = 0; ; i++) {
    await new Promise((resolve) => setTimeout(resolve, 1))
    yield i
  }
}

it('queued calls do not inherit the async context of the calls ahead of them', async () => {
  const [a, b, c] = await nodes.startAll('a', 'b', 'c')
  await a.provide('tenants', { ticks }, { use: [withTenant] })
  await a.provide('plain', { context })
  const isKnown = (): boolean => b.getNodes('tenants').length === 1 && c.getNodes('plain').length === 1
  await until('both are known', isKnown)
  let isOver = false
  const reading = Array.from({ length: 20 }, async () => {
    for await (const _ of b.streamCb('tenants', 'ticks', [])) if (isOver) break
  })
  const seen = new Set<unknown>()
  for (let round = 0; round < 5; round++) {
    const burst = Array.from({ length: 1_000 }, () => c.callCb('plain', 'context', []))
    for (const each of await Promise.all(burst)) seen.add(each)
  }
  isOver = true
  await Promise.all(reading)
  expect([...seen]).toEqual(['undefined in context'])
})

it('a context that middleware enters applies only to its call, and one that `authorize` enters applies to no call', async () => {
  const authorize = ({ service }: CallContext): boolean => {
    if (service === 'entering') tenant.enterWith('allowed')
    return true
  }
  const a = await nodes.start('a', { authorize })
  const enter: Middleware = (_call, next) => {
    tenant.enterWith('entered')
    return next()
  }
  await a.provide('entering', { context }, { use: [enter] })
  await a.provide('plain', { context })
  for (const forceRemote of [true, false]) {
    expect(await a.callCb('entering', 'context', [], { forceRemote })).toBe('entered in context')
    expect(await a.callCb('plain', 'context', [], { forceRemote })).toBe('undefined in context')
  }
})

it('a node that is created during a request does not inherit the context of that request', async () => {
  const a = await tenant.run('who came first', () => nodes.start('a'))
  const seen: string[] = []
  a.on('service', ({ instance }) => seen.push(`${instance.service}: ${tenant.getStore()}`))
  const b = await nodes.start('b')
  await b.provide('plain', { context })
  await until('the service event is emitted', () => seen.length === 1)
  expect(seen).toEqual(['plain: undefined'])
})

describe.each<[string, NodeOptions, { readonly forceRemote?: boolean }]>([
  ['in this process', {}, {}],
  ['over the network', {}, { forceRemote: true }],
  ['over TLS', { keys: ['MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE='] }, { forceRemote: true }],
])('the async context of a call %s', (_way, nodeOptions, options) => {
  it('the cleanup of a cancelled handler runs in the context of that handler', async () => {
    const node = await nodes.start('a', nodeOptions)
    const seen: string[] = []
    async function* items(pauses: boolean): AsyncGenerator<number> {
      currentCall()?.signal.addEventListener('abort', () => seen.push(`aborted: ${context()}`))
      try {
        for (let i = 0; ; i++) {
          if (pauses) await new Promise((resolve) => setImmediate(resolve))
          yield i
        }
      } finally {
        seen.push(`finally: ${context()}`)
      }
    }
    await node.provide('feed', { items }, { use: [withTenant] })
    for (const pauses of [false, true]) {
      for await (const _ of node.streamCb('feed', 'items', [pauses], options)) break
      await until('it has ended', () => seen.length === 2)
      expect(seen.splice(0).sort()).toEqual(['aborted: tenant of a in items', 'finally: tenant of a in items'])
    }
  })

  it('a stream argument is read and closed in the context of the caller', async () => {
    const node = await nodes.start('a', nodeOptions)
    const seen: string[] = []
    async function* rows(): AsyncGenerator<string> {
      try {
        for (;;) yield context()
      } finally {
        seen.push(context())
      }
    }
    const first = async (items: AsyncIterable<string>): Promise<string | undefined> => {
      for await (const item of items) return item
      return undefined
    }
    await node.provide('upload', { first, relay: () => node.callCb('upload', 'first', [rows()], options) })
    // The first call opens the connection and a later one is made from a handler. Neither context may leak into other
    // calls.
    await tenant.run('alice', () => node.callCb('upload', 'first', [rows()], options))
    expect(await tenant.run('bob', () => node.callCb('upload', 'first', [rows()], options))).toBe('bob in undefined')
    expect(await node.callCb('upload', 'relay', [], { ...options, headers: { user: 'mallory' } })).toBe(
      'undefined in relay',
    )
    expect(await node.callCb('upload', 'first', [rows()], options)).toBe('undefined in undefined')
    await until('all are closed', () => seen.length === 4)
    expect(seen).toEqual(['alice in undefined', 'bob in undefined', 'undefined in relay', 'undefined in undefined'])
  })
})
