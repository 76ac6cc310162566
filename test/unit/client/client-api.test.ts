/** What a client has in common with a node besides stubs: `waitForServices`, `logger` and the debug profile. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { defineService, type Logger, method, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const METHODS = { pay: method<[], string>() }
const Bank = defineService('bank', { version: '1.0.0' }, METHODS)
const NextBank = defineService('bank', { version: '2.0.0' }, METHODS)
const impl = { pay: () => 'paid' }

let net: TestNetwork
let a: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  a = await net.node({ name: 'a' })
})

afterEach(() => net.close())

function recordingLogger(): { logger: Logger; lines: string[] } {
  const lines: string[] = []
  const at = (level: string) => (message: string, fields: Record<string, unknown>) =>
    lines.push(`${level} ${fields['node']} ${fields['code'] ?? fields['event']}: ${message}`)
  return { lines, logger: { debug: () => {}, info: at('info'), warn: at('warn'), error: at('error') } }
}

describe.each([
  ['seeds', {}],
  ['via', { via: 'a' }],
])('a client with %s', (_route, route) => {
  it('waits for a service that starts later, and can then call it', async () => {
    const client = await net.client(route)
    let isDone = false
    void client.waitForServices([Bank], { timeout: Infinity }).then(() => (isDone = true))
    await net.advance(20_000)
    expect(isDone).toBe(false)
    await a.provide(Bank, impl)
    await net.advance(600)
    expect(isDone).toBe(true)
    expect(await net.run(client.stub(Bank).pay())).toBe('paid')
  })

  it.each([0, 1_000])(
    'waits on a new view with a timeout of %i ms, and not on the view that it has',
    async (timeout) => {
      const bank = await a.provide(Bank, impl)
      const client = await net.client(route)
      await net.run(bank.stop())
      await a.provide('mail', impl)
      const wait = net.run(client.waitForServices([Bank, 'mail'], { timeout }))
      await expect(wait).rejects.toMatchObject({ code: 'WAIT_TIMEOUT', missing: ['bank'] })
    },
  )

  it('does not count the instances of a cluster that it cannot reach', async () => {
    await a.provide(Bank, impl)
    const client = await net.client(route)
    net.crash(a)
    await expect(net.run(client.waitForServices([Bank]))).rejects.toThrow(/lost contact|cannot call via/)
  })

  it('does not count an instance that its contract cannot use', async () => {
    await a.provide(Bank, impl)
    const client = await net.client({ ...route, versions: 'compatible' })
    await expect(net.run(client.waitForServices([NextBank]))).rejects.toThrow('1.0.0')
  })

  it('logs a service once, a call to another major version, and an outage once', async () => {
    await a.provide(Bank, impl)
    const { logger, lines } = recordingLogger()
    const client = await net.client({ ...route, name: 'script', logger, versions: 'any' })
    await net.run(client.stub(NextBank).pay())
    await expect(net.run(client.waitForServices(['mail']))).rejects.toMatchObject({ code: 'WAIT_TIMEOUT' })
    net.crash(a)
    await expect(net.run(client.waitForServices(['mail']))).rejects.toMatchObject({ code: 'WAIT_TIMEOUT' })
    expect(lines).toEqual([
      "info script service.up: service 'bank' is up on 'a'",
      expect.stringMatching(/^warn script OTHER_MAJOR/),
      expect.stringMatching(/^warn script JOIN_FAILED/),
    ])
  })

  it('with the debug profile waits for a provider that is paused while it connects and while it calls', async () => {
    net.crash(a)
    const paused = await net.node({ name: 'a', profile: 'debug' })
    await paused.provide(Bank, impl)
    net.freeze(paused)
    const starting = net.client({ ...route, profile: 'debug' })
    await net.advance(20_000)
    net.thaw(paused)
    const client = await starting
    await net.run(client.stub(Bank).pay())
    net.freeze(paused)
    const call = client.stub(Bank).pay()
    await net.advance(40_000)
    net.thaw(paused)
    expect(await net.run(call)).toBe('paid')
  })
})

it('waitForServices of a client needs all services and min instances at the same time', async () => {
  const bank = await a.provide(Bank, impl)
  const client = await net.client()
  await expect(net.run(client.waitForServices([Bank], { min: 2 }))).rejects.toMatchObject({ missing: ['bank'] })
  const wait = client.waitForServices([Bank, 'mail']).catch((error: unknown) => error)
  await net.advance(100)
  await net.run(bank.stop())
  await a.provide('mail', impl)
  expect(await net.run(wait)).toMatchObject({ code: 'WAIT_TIMEOUT', missing: ['bank'] })
})

it('waitForServices of a client rejects for invalid input, for its signal and when the client closes', async () => {
  const client = await net.client()
  await expect(client.waitForServices([Bank], { min: 0 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  const controller = new AbortController()
  const cancelled = client.waitForServices([Bank], { signal: controller.signal })
  controller.abort()
  await expect(cancelled).rejects.toMatchObject({ code: 'CANCELLED' })
  const closed = expect(client.waitForServices([Bank])).rejects.toMatchObject({ code: 'CLOSED' })
  await net.run(client.close(), { timeout: 100 })
  await closed
  await expect(client.waitForServices([Bank])).rejects.toMatchObject({ code: 'CLOSED' })
})

it('waitForServices of a client with via names the port to forward', async () => {
  await (await net.node({ name: 'b' })).provide(Bank, impl)
  await net.settled()
  const client = await net.client({ via: 'a' })
  await expect(net.run(client.waitForServices([Bank]))).rejects.toThrow(/runs on 'b'.*forward port/)
})

it('a client sends nothing after its wait has ended', async () => {
  const client = await net.client({ logger: recordingLogger().logger })
  await expect(net.run(client.waitForServices([Bank]))).rejects.toMatchObject({ code: 'WAIT_TIMEOUT' })
  await net.advance(1_000)
  const { pending: _, ...before } = net.stats()
  await net.advance(60_000)
  expect(net.stats()).toMatchObject(before)
})

it('a client logs that the last instance of a service is gone', async () => {
  const bank = await a.provide(Bank, impl)
  const { logger, lines } = recordingLogger()
  const client = await net.client({ name: 'script', logger })
  await net.run(bank.stop())
  await net.run(client.stub(Bank, { timeout: 1_000 }).pay()).catch(() => {})
  expect(lines).toContain("warn script service.down: service 'bank' is down on 'a', and no instance is left")
})

it('a client refuses an invalid logger or profile', async () => {
  await expect(net.client({ logger: {} as never })).rejects.toThrow('logger must be an object with the methods')
  await expect(net.client({ profile: 'debgu' as never })).rejects.toThrow("profile 'debgu' is invalid")
})
