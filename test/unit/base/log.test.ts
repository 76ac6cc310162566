import { format, stripVTControlCharacters } from 'node:util'
import debug from 'debug'
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { DebugLog } from '../../../src/base/log.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const originalLog = debug.log
let originalNames: string
let lines: string[]

beforeEach(() => {
  originalNames = debug.disable()
  lines = []
  debug.log = (...values) => lines.push(stripVTControlCharacters(format(...values)))
})
afterEach(() => {
  debug.enable(originalNames)
  debug.log = originalLog
})

async function expectInOrder(...texts: string[]): Promise<void> {
  await vi.dynamicImportSettled()
  let rest = lines.join('\n')
  for (const text of texts) {
    expect(rest).toContain(text)
    rest = rest.slice(rest.indexOf(text) + text.length)
  }
}

/** Other test files share the logs, and may have found them disabled at any virtual time. */
function debuggedNetwork(): TestNetwork {
  debug.enable('shoal:*')
  const check = vi.spyOn(DebugLog.prototype, 'isEnabledAt').mockReturnValue(true)
  const net = createTestNetwork()
  onTestFinished(() => check.mockRestore())
  onTestFinished(() => net.close())
  return net
}

it('writes escaped lines in order, and only while the namespace is enabled', async () => {
  const log = new DebugLog('shoal:log-test')
  log.write('a', 'too early')
  debug.enable('shoal:log-*')
  log.write('a', 'one\n\u001b[2J%o')
  new DebugLog('shoal:other').write('a', 'not in the list')
  log.write('a', 'two')
  await expectInOrder('[a] one\\u000a\\u001b[2J%o', '[a] two')
  debug.enable('express:*')
  expect(log.enabled).toBe(false)
  log.write('a', 'too late')
  expect(lines).toHaveLength(2)
})

it('notices debug.enable on the call path after one second', () => {
  const log = new DebugLog('shoal:log-test')
  expect(log.isEnabledAt(0)).toBe(false)
  debug.enable('shoal:*')
  expect([log.isEnabledAt(999), log.isEnabledAt(1_000)]).toEqual([false, true])
})

it('bounds the lines that wait for the package to load', async () => {
  debug.enable('shoal:*')
  const log = new DebugLog('shoal:log-test')
  for (let count = 0; count < 11_000; count++) log.write('a', 'line')
  await vi.dynamicImportSettled()
  expect(lines).toHaveLength(10_000)
})

it('logs discovery, failover, retries and a death, without the data of the calls', async () => {
  const net = debuggedNetwork()
  const [a, b, c] = [await net.node({ name: 'a' }), await net.node({ name: 'b' }), await net.node({ name: 'c' })]
  const handlers = {
    get: (id: string) => id,
    fail: (id: string) => Promise.reject(Object.assign(new Error(id), { code: 'GONE' })),
  }
  for (const node of [b, c]) await node.provide('users', handlers, { version: '1.2.0', meta: { token: 'secret' } })
  await net.settled()
  await net.run(a.callCb('users', 'get', ['secret'], { key: 'secret', headers: { token: 'secret' } }))
  await expect(net.run(a.callCb('users', 'fail', ['secret']))).rejects.toThrow('secret')
  net.crash(b)
  await net.run(a.callCb('users', 'get', ['secret'], { nodes: ['b', 'c'], idempotent: true }))
  await expect(net.run(a.remote('orders', 'get', [], { retries: 1 }))).rejects.toThrow()
  await net.settled()
  await expectInOrder(
    '(key)',
    '(by load',
    'users.fail: failed with',
    "[a] users.get: trying 'b' (option nodes)",
    "failing over to 'c'",
    "attempt on 'c': ok",
    'orders.get: retry after NO_INSTANCES',
    'orders.get: failed with NO_INSTANCES (executed: no)',
  )
  await expectInOrder("[a] up: users@1.2.0 on 'b'", "[a] down: users@1.2.0 on 'b'")
  await expectInOrder("[a] join: 'b'", "[a] dead: 'b'")
  await expectInOrder("[a] connection to 'c'", 'is open')
  expect(lines.join('\n')).not.toContain('secret')
})
