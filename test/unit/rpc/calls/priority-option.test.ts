/** How the option `priority` reaches a handler and the calls that the handler makes. */

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { type CallOptions, defineService, detached, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { activeCall } from '../../../../src/rpc/serving/current-call.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const Probe = defineService(
  'probe',
  { version: '1.0.0' },
  {
    isLow: method<[], boolean>({ http: 'POST /low', input: z.any() }),
    follow: stream<[], boolean>(),
    relay: method<[CallOptions], boolean[]>(),
  },
)
const net = createTestNetwork()
const isLow = () => activeCall()?.isLowPriority === true
let nodes: Record<'local' | 'remote', ShoalNode>

beforeAll(async () => {
  nodes = { local: await net.node(), remote: await net.node() }
  await nodes.local.provide(Probe, {
    isLow,
    async *follow() {
      yield isLow()
    },
    relay(options) {
      const probe = nodes.local.stub(Probe, options)
      return Promise.all([probe.isLow(), probe.$with({ forceRemote: true }).isLow(), detached(() => probe.isLow())])
    },
  })
  await net.settled()
})
afterAll(() => net.close())

describe.each(['local', 'remote'] as const)('from a %s caller', (side) => {
  it.each([undefined, 'normal', 'low'] as const)(
    'priority %s reaches calls, streams and nested calls',
    async (priority) => {
      const probe = nodes[side].stub(Probe, { priority })
      const expected = priority === 'low'
      expect(await net.run(probe.isLow())).toBe(expected)
      expect((await net.run(probe.follow().next())).value).toBe(expected)
      expect(await net.run(probe.relay({}))).toEqual([expected, expected, expected])
    },
  )

  it("'normal' overrides an inherited priority", async () => {
    const probe = nodes[side].stub(Probe, { priority: 'low' })
    expect(await net.run(probe.relay({ priority: 'normal' }))).toEqual([false, false, false])
  })
})

it('an unknown priority is rejected with the valid values', async () => {
  await expect(nodes.remote.stub(Probe, { priority: 'high' as 'low' }).isLow()).rejects.toThrow(/normal.*low.*high/)
})

it('an HTTP client cannot set the priority', async () => {
  const headers = { priority: 'low', 'shoal-priority': 'low', 'content-type': 'application/json' }
  const request = new Request('http://localhost/low?priority=low', {
    method: 'POST',
    headers,
    body: '{"priority":"low"}',
  })
  const response = await net.run(createGateway(nodes.remote, [Probe]).fetch(request))
  expect(await response.json()).toBe(false)
})

it('an event handler does not inherit the priority of the call that published the event', async () => {
  const seen: boolean[] = []
  for (const node of Object.values(nodes)) await net.run(node.subscribe('indexed', () => void seen.push(isLow())))
  await net.run(nodes.local.provide('search', { reindex: () => nodes.local.publish('indexed', 1) }))
  await net.settled()
  await net.run(nodes.remote.remote('search', 'reindex', [], { priority: 'low' }))
  expect(seen).toEqual([false, false])
})

it.each(['local', 'remote'] as const)(
  'the callee reports a low-priority one-way call of a %s caller that expires behind other calls',
  async (side) => {
    const Mail = defineService(
      `mail-${side}`,
      { version: '1.0.0' },
      { send: method<[], boolean>(), archive: method<[], void>() },
    )
    const faults: string[] = []
    nodes.local.on('fault', ({ message }) => void faults.push(message))
    let archived = 0
    const handlers = { send: () => nodes.local.clock.sleep(400), archive: () => void archived++ }
    await net.run(nodes.local.provide(Mail, handlers, { maxInFlight: 1 }))
    await net.settled()
    const until = net.now() + 35_000
    const workers = Object.values(nodes).map(async (node) => {
      while (net.now() < until) await node.stub(Mail).send()
    })
    await net.advance(1_000)
    await net.run(nodes[side].stub(Mail, { priority: 'low', oneWay: true }).archive())
    await net.run(Promise.all(workers))
    expect(archived).toBe(0)
    expect(faults).toEqual([expect.stringMatching(/archive.*concurrency limit/)])
  },
)
