/** Checks the parts of the memory budget that need a real process. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage
beforeAll(async () => {
  built = await BuiltPackage.make()
})
afterAll(() => built.remove())

it('nodes of the ESM and the CommonJS build share one budget', async () => {
  const program = `
    import { createRequire } from 'node:module'
    const builds = [await import('shoal'), createRequire(import.meta.url)('shoal')]
    const [first, second] = await Promise.all(builds.map((shoal) => shoal.createNode({ cluster: 'a', bind: '127.0.0.1:0' })))
    const used = () => [first, second].map((node) => node.inspect().memory.budgetUsed)
    await first.provide('documents', { save: used })
    const during = await first.callCb('documents', 'save', ['d'.repeat(1_000_000)])
    console.log(JSON.stringify({ areTwoCopies: builds[0].createNode !== builds[1].createNode, during, after: used() }))
    await Promise.all([first.close(), second.close()])`
  const { stdout, stderr } = await built.run('mjs', program)
  const { areTwoCopies, during, after } = JSON.parse(stdout || JSON.stringify({ after: stderr }))
  expect([areTwoCopies, after]).toEqual([true, [0, 0]])
  expect(during[0]).toBeGreaterThan(0)
  expect(during[1]).toBe(during[0])
})

it('a handler that can never return is charged only until the garbage collector frees its arguments', async () => {
  const program = `
    import { setImmediate } from 'node:timers/promises'
    import { createTestNetwork } from 'shoal/testing'
    const net = createTestNetwork()
    const node = await net.node()
    node.on('fault', () => {})
    const waiters = []
    await net.run(node.provide('documents', { save: () => new Promise((resolve) => waiters.push(resolve)) }))
    await net.run(node.callCb('documents', 'save', ['d'.repeat(1_000_000)]).catch(() => {}))
    await net.advance(60_000)
    async function usedAfterCollection() {
      for (let round = 0; round < 10; round++) await setImmediate(gc())
      return node.inspect().memory.budgetUsed
    }
    const whileReachable = await usedAfterCollection()
    waiters.length = 0
    console.log(JSON.stringify([whileReachable > 0, await usedAfterCollection()]))
    await net.close()`
  const { stdout, stderr } = await built.run('mjs', program, { env: { NODE_OPTIONS: '--expose-gc' } })
  expect(stdout, stderr).toBe('[true,0]\n')
})

it('a call that waits does not keep the objects of its caller', async () => {
  const program = `
    import { setImmediate } from 'node:timers/promises'
    import { createTestNetwork } from 'shoal/testing'
    const net = createTestNetwork()
    const node = await net.node()
    function start(call) {
      const order = { id: 1 }
      call(order).catch(() => {})
      return new WeakRef(order)
    }
    await net.run(node.provide('orders', { save: () => net.sleep(4_000) }, { maxInFlight: 1 }))
    const calls = [node.stub('orders').save, node.stub('orders').save, node.stub('absent').save]
    const orders = calls.map(start)
    await net.advance(100)
    for (let round = 0; round < 3; round++) await setImmediate(gc())
    console.log(JSON.stringify(orders.map((order) => order.deref() ?? 'freed')))
    await net.close()`
  const { stdout, stderr } = await built.run('mjs', program, { env: { NODE_OPTIONS: '--expose-gc' } })
  expect(stdout, stderr).toBe('["freed","freed","freed"]\n')
})
