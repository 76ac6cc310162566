/** Clients on the test network. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

interface Echo {
  who(): string
}

let net: TestNetwork
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  for (const name of ['a', 'b']) await (await net.node({ name })).provide('echo', { who: () => name })
  await net.settled()
})
afterEach(() => net.close())

test('a client calls the running nodes without becoming a member', async () => {
  const client = await net.client()
  expect(await net.run(client.stub<Echo>('echo', { nodes: ['b'] }).who())).toBe('b')
  expect(net.nodes().map((node) => node.members().length)).toEqual([2, 2])
})

test('a client with via calls only that node', async () => {
  const echo = (await net.client({ via: 'b' })).stub<Echo>('echo')
  expect(await net.run(Promise.all([echo.who(), echo.who(), echo.who()]))).toEqual(['b', 'b', 'b'])
})

test('a client whose seed is not running fails with JOIN_FAILED', async () => {
  await expect(net.client({ seeds: ['c'] })).rejects.toMatchObject({ code: 'JOIN_FAILED' })
})

test('a frozen client reads its reply after the thaw', async () => {
  const client = await net.client({ name: 'script' })
  let answer: string | undefined
  const call = client.stub<Echo>('echo', { nodes: ['a'] }).who()
  void call.then((name) => (answer = name))
  net.freeze(client)
  await net.advance(1_000)
  expect(answer).toBeUndefined()
  net.thaw('script')
  expect(await net.run(call)).toBe('a')
})

test('a partitioned client reaches no node', async () => {
  const client = await net.client()
  net.partition([client])
  await expect(net.run(client.stub<Echo>('echo', { timeout: 500 }).who())).rejects.toMatchObject({ executed: 'no' })
})

test('the name of a client is free again after a crash and after close', async () => {
  await net.client({ name: 'script' })
  await expect(net.client({ name: 'script' })).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  net.crash('script')
  const second = await net.client({ name: 'script' })
  net.freeze(second)
  await net.run(second.close())
  await net.client({ name: 'script' })
})
