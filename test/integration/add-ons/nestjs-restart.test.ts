/** A Nest client while its only server restarts, in virtual time. */
import { EventPattern } from '@nestjs/microservices'
import { firstValueFrom } from 'rxjs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { type ShoalClient, type ShoalContext, ShoalRecord, ShoalServer } from '../../../src/nestjs/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { type HandlerEntry, moduleOf, NestApps } from '../../support/add-ons/nest-apps.ts'

const apps = new NestApps()
let net: TestNetwork
let web: ShoalNode
let client: ShoalClient
let handled: string[]

const handler = (name: string) => (_: unknown, call: ShoalContext) => {
  handled.push(`${name} ${call.getPattern()}`)
  return name
}
const HANDLERS: readonly HandlerEntry[] = [
  ['math.*', handler('wildcard')],
  ['math.sum', handler('exact')],
  ['stock.>', handler('open')],
  ['orders.get', handler('plain')],
  ['mails.sent', handler('event'), { group: 'mailer', retries: 3 }, EventPattern],
  ['audit.*', handler('wildcard event'), { group: 'audit', retries: 3 }, EventPattern],
]

beforeEach(async () => {
  net = createTestNetwork()
  handled = []
  web = await net.node()
  client = apps.client({ node: web })
  await client.connect()
})
afterEach(async () => {
  await net.close()
  await apps.close()
})

async function startServer(handlers = HANDLERS): Promise<ShoalNode> {
  const node = await net.node()
  await apps.serve(moduleOf(...handlers), { strategy: new ShoalServer({ node }) })
  return node
}

async function startAndStop(stop = (node: ShoalNode): unknown => net.run(node.shutdown())): Promise<void> {
  const node = await startServer()
  await net.settled()
  await stop(node)
}

/** Resolves with the first response, or with the code of the error. */
const outcome = (kind: 'send' | 'emit', pattern: string, data: unknown = 1): Promise<unknown> =>
  firstValueFrom(client[kind](pattern, data)).catch((error) => error.code)

const STOPS: Record<string, (node: ShoalNode) => unknown> = {
  'has shut down': (node) => net.run(node.shutdown()),
  'has crashed': async (node) => {
    net.crash(node)
    await net.advance(10)
  },
  'has been declared dead': async (node) => {
    net.crash(node)
    await net.until(() => web.getNodes('nest').length === 0)
  },
}

describe.each(Object.keys(STOPS))('when the only server %s and is back after 3 s', (how) => {
  it.each([
    ['send', 'orders.get', 'plain', 'plain'],
    ['send', 'math.product', 'wildcard', 'wildcard'],
    ['send', 'math.sum', 'exact', 'exact'],
    ['send', 'stock.red.herring', 'open', 'open'],
    ['send', 'mails.sent', 'event', 'event'],
    ['send', 'audit.login', 'wildcard event', 'wildcard event'],
    ['emit', 'audit.login', 'wildcard event', expect.any(Number)],
  ] as const)('%s to %s runs the %s handler once', async (kind, pattern, name, result) => {
    await startAndStop(STOPS[how])
    const pending = outcome(kind, pattern)
    await net.advance(3_000)
    await startServer()
    expect(await net.run(pending)).toEqual(result)
    await net.until(() => handled.length > 0)
    await net.advance(2_000)
    expect(handled).toEqual([`${name} ${pattern}`])
  })
})

it('send finds a wildcard handler that is discovered just after the call has started', async () => {
  const pending = outcome('send', 'math.product')
  await net.advance(100)
  await startServer()
  expect(await net.run(pending)).toBe('wildcard')
})

it('send finds the wildcard handler that has replaced an exact handler in the restart', async () => {
  await startAndStop()
  const pending = outcome('send', 'orders.get')
  await net.advance(3_000)
  await startServer([['orders.*', handler('successor')]])
  expect(await net.run(pending)).toBe('successor')
})

it('send keeps its timeout when it finds its handler late', async () => {
  const startedAt = net.now()
  const pending = outcome('send', 'math.product', new ShoalRecord(1, { timeout: 4_000 }))
  await net.advance(100)
  await startServer([['math.*', () => net.sleep(10_000)]])
  expect(await net.run(pending)).toBe('DEADLINE_EXCEEDED')
  expect(net.now() - startedAt).toBeLessThan(4_100)
})

it('send to a pattern that the stopped server did not handle fails after a second', async () => {
  await startAndStop()
  expect(await net.run(outcome('send', 'maths.product'), { timeout: 1_500 })).toBe('NO_INSTANCES')
})

it('emit does not wait for a message handler whose server has stopped, and counts no recipient', async () => {
  await startAndStop()
  expect(await net.run(outcome('emit', 'math.product'), { timeout: 100 })).toBe(0)
})
