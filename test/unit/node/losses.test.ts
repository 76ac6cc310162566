/** A node reports the one-way calls and event handlers that it loses, and nothing else. */
import { afterEach, describe, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import type { RemoteAttempt } from '../../../src/rpc/channel/caller/attempt.ts'
import { SentOneWayCalls } from '../../../src/rpc/channel/caller/sent-calls.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let faults: Error[]
let ran: number
const never = (): Promise<never> => new Promise(() => {})
const NO_LOSS = {}

async function started(maxInFlight = 100): Promise<[web: ShoalNode, mailer: ShoalNode]> {
  net = createTestNetwork({ latencyMs: 5 })
  faults = []
  ran = 0
  const [web, mailer] = [await net.node({ name: 'web' }), await net.node({ name: 'mailer' })]
  for (const node of [web, mailer]) node.on('fault', (fault) => fault.name === 'MembershipFault' || faults.push(fault))
  await mailer.provide('mail', { send: () => ran++, hang: never, brief: () => net.sleep(500) }, { maxInFlight })
  await net.settled()
  await net.run(web.callCb('mail', 'brief', []))
  return [web, mailer]
}

function send(node: Pick<ShoalNode, 'stub'>, count: number, method = 'send', args: unknown[] = []): Promise<unknown> {
  const mail = node.stub('mail', { oneWay: true })
  return net.run(Promise.all(Array.from({ length: count }, () => mail[method]?.(...args))))
}

function lossesOf(node: ShoalNode): Record<string, number> {
  const samples = node.metrics().matchAll(/^shoal_rpc_dropped_total\{.*"((?:one-way|cut-off)-.*?)".*\} ([1-9]\d*)$/gm)
  return Object.fromEntries(Array.from(samples, ([, reason, count]) => [reason, Number(count)]))
}

afterEach(() => net.close())

describe('resolved one-way calls', () => {
  it('are counted in one fault if a partition leaves them unconfirmed, except for those that arrived', async () => {
    const [web, mailer] = await started()
    await send(web, 5)
    await net.advance(100)
    net.partition([web], [mailer])
    await send(web, 71)
    await net.advance(30_000)
    expect(ran).toBe(5)
    expect(lossesOf(web)).toEqual({ 'one-way-unconfirmed': 71 })
    expect(faults).toMatchObject([{ code: 'CONNECTION_LOST', executed: 'maybe', cause: { count: 71 } }])
    expect(faults[0]?.message).toContain('mail.send')
  })

  it('are reported by a client that closes during a partition', async () => {
    const [web, mailer] = await started()
    const logger = { debug() {}, info() {}, warn: vi.fn(), error() {} }
    const client = await net.client({ logger })
    await send(client, 1)
    await net.advance(100)
    net.partition([client], [web, mailer])
    await send(client, 3)
    await net.run(client.close())
    expect(logger.warn.mock.calls).toMatchObject([[expect.stringContaining('(3 since'), { code: 'CLOSED' }]])
  })

  it('are counted if they are refused and no other instance exists, with one fault a minute', async () => {
    const [web] = await started()
    for (const count of [1, 4]) {
      await send(web, count, 'missing')
      await net.advance(100)
    }
    await net.advance(60_000)
    await send(web, 1, 'missing', ['x'.repeat(300_000)])
    await net.advance(1_000)
    expect(lossesOf(web)).toEqual({ 'one-way-refused': 6 })
    expect(faults.filter((fault) => 'executed' in fault)).toMatchObject([
      { code: 'NO_METHOD', executed: 'no', cause: { count: 1 } },
      { code: 'NO_METHOD', executed: 'no', cause: { count: 4 } },
    ])
    await net.run(web.close())
    expect(faults.at(-1)).toMatchObject({ code: 'NO_METHOD', cause: { count: 1 } })
  })

  it('are counted if a closing callee refuses a fragmented call that a later call has overtaken', async () => {
    const [web, mailer] = await started()
    const mail = web.stub('mail', { oneWay: true })
    const sending = Promise.all([mail['send']?.('x'.repeat(300_000)), mail['send']?.()])
    await net.advance(8)
    await net.run(Promise.all([sending, mailer.close()]))
    await net.advance(1_000)
    expect([ran, lossesOf(web)]).toEqual([1, { 'one-way-refused': 1 }])
  })

  it('are not counted if another instance takes them from a callee that closes', async () => {
    const [web, mailer] = await started()
    await (await net.node()).provide('mail', { send: () => ran++ })
    await net.settled()
    await send(web, 20)
    await net.advance(100)
    await Promise.all([send(web, 20), net.run(mailer.close())])
    await net.advance(30_000)
    expect([ran, lossesOf(web), faults]).toEqual([40, NO_LOSS, []])
  })

  it('all run and are not counted during a rolling deploy', async () => {
    const [web, mailer] = await started()
    let sent = 0
    let isDeployed = false
    const traffic = async (): Promise<void> => {
      for (; !isDeployed; sent++) await Promise.all([web.callCb('mail', 'send', [], { oneWay: true }), net.sleep(3)])
    }
    const deploy = async (): Promise<void> => {
      await next.provide('mail', { send: () => ran++ })
      await net.sleep(500)
      await mailer.shutdown()
      isDeployed = true
    }
    const next = await net.node()
    await net.run(Promise.all([traffic(), deploy()]))
    await net.run(web.shutdown())
    expect([ran, lossesOf(web), lossesOf(mailer), faults]).toEqual([sent, NO_LOSS, NO_LOSS, []])
  })

  it.each(['the caller closes', 'the caller shuts down', 'the connection is idle', 'the callee crashes later'])(
    'are not counted if they arrive and %s',
    async (ending) => {
      const [web, mailer] = await started()
      await send(web, 10)
      if (ending === 'the caller closes') await net.run(web.close())
      if (ending === 'the caller shuts down') await net.run(web.shutdown())
      await net.advance(100)
      if (ending === 'the callee crashes later') net.crash(mailer)
      await net.advance(90_000)
      expect([ran, lossesOf(web), faults]).toEqual([10, NO_LOSS, []])
    },
  )
})

describe('a burst of unconfirmed one-way calls', () => {
  it('is not kept in memory as a whole, but each refused call is reported, and none with the arguments of another', () => {
    const sent = new SentOneWayCalls()
    const resent: unknown[] = []
    const onRefused = vi.fn((id: number, canResend: boolean) => canResend && resent.push(id))
    for (let id = 1; id <= 6_000; id++) {
      const request = { service: 'mail', method: 'send', onRefused: (_: Error, can: boolean) => onRefused(id, can) }
      sent.add({ id, request, payloadBytes: 10_000 } as unknown as RemoteAttempt)
    }
    expect(new Set(sent.unconfirmed.values()).size).toBeLessThan(2_000)
    sent.failAfter(10, { code: 'UNAVAILABLE', executed: 'no', message: 'the node is shutting down' })
    expect(onRefused).toHaveBeenCalledTimes(5_990)
    expect(new Set(resent).size).toBe(resent.length)
    expect(resent).toEqual(expect.arrayContaining([11, 6_000]))
  })
})

describe('a node that closes', () => {
  it.each(['shutdown', 'close'] as const)('counts and names the handlers that %s cuts off', async (how) => {
    const [web, mailer] = await started(2)
    await mailer.subscribe('order.placed', never, { group: 'mailer' })
    await net.settled()
    await net.run(web.publish('order.placed', 1))
    await send(mailer, 1, 'hang')
    await send(web, 3, 'hang')
    await net.advance(100)
    await send(mailer, 1, 'hang')
    await net.run(how === 'close' ? mailer.close() : mailer.shutdown({ drain: 1_000 }))
    const cause = { events: 1, oneWayCalls: 5 }
    expect(faults).toMatchObject([{ code: 'SERVICE_FAILED', reason: 'handlers-cut-off', cause }])
    expect(faults[0]?.message).toContain('mail.hang (5), event order.placed (1)')
    expect(lossesOf(mailer)).toEqual({ 'cut-off-event': 1, 'cut-off-one-way': 5 })
  })

  it.each([1, 2])('counts a local one-way call that has not begun only once, with %i instances', async (count) => {
    net = createTestNetwork()
    const node = await net.node({ authorize: ({ service }) => service !== 'jobs' || new Promise(() => {}) })
    node.on('fault', () => {})
    for (const each of count === 1 ? [node] : [node, await net.node()]) await each.provide('jobs', { run() {} })
    await net.settled()
    await net.run(node.callCb('jobs', 'run', [], { oneWay: true }))
    await net.run(node.close())
    expect(Object.values(lossesOf(node))).toEqual([1])
  })

  it('names at most ten handlers', async () => {
    const [web, mailer] = await started()
    for (let index = 0; index < 12; index++) await mailer.subscribe(`job.n${index}`, never)
    await net.settled()
    for (let index = 0; index < 12; index++) await net.run(web.publish(`job.n${index}`, 1))
    await net.run(mailer.close())
    expect(faults).toMatchObject([{ cause: { events: 12 } }])
    expect(faults[0]?.message.match(/job\./g)).toHaveLength(10)
  })

  it('does not report handlers that finish, events that are redelivered, or calls that get an error', async () => {
    const [web, mailer] = await started()
    await mailer.subscribe('order.placed', never, { group: 'mailer', retries: 3 })
    await net.settled()
    await net.run(web.publish('order.placed', 1))
    await send(web, 3, 'brief')
    web.callCb('mail', 'hang', []).catch(() => {})
    await net.advance(100)
    await net.run(mailer.shutdown({ drain: 1_000 }))
    expect([lossesOf(mailer), faults]).toEqual([NO_LOSS, []])
  })
})
