/** A one-way call that has resolved is neither lost in a shutdown nor changed by a failover. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { RpcError } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 20 })
})
afterEach(() => net.close())

describe('shutdown', () => {
  async function start() {
    const [worker, archive] = [await net.node(), await net.node()]
    const sizes: number[] = []
    await archive.provide('archive', { ready: () => true, put: (bytes: Uint8Array) => void sizes.push(bytes.length) })
    await net.settled()
    await net.run(worker.callCb('archive', 'ready', []))
    const put = (size: number) => worker.callCb('archive', 'put', [new Uint8Array(size)], { oneWay: true })
    const shutDown = async (drain: number): Promise<{ tookMs: number; delivered: number }> => {
      const startedAt = net.now()
      await net.run(worker.shutdown({ drain }))
      return { tookMs: net.now() - startedAt, delivered: sizes.length }
    }
    return { archive, put, shutDown }
  }

  it.each([100, 100_000, 200_000])('waits until a stalled callee has read calls of %i bytes', async (size) => {
    const { archive, put, shutDown } = await start()
    net.freeze(archive)
    void net.sleep(8_000).then(() => net.thaw(archive))
    for (let i = 0; i < 3; i++) await net.run(put(size))
    const { delivered, tookMs } = await shutDown(20_000)
    expect(delivered).toBe(3)
    expect(tookMs).toBeLessThan(12_000)
  })

  it.each([
    ['drain ends', 2_000, false],
    ['the callee crashes', 30_000, true],
  ])('stops waiting when %s', async (_, drain, crashes) => {
    const { archive, put, shutDown } = await start()
    net.freeze(archive)
    await net.run(put(100))
    if (crashes) void net.sleep(2_000).then(() => net.crash(archive))
    expect((await shutDown(drain)).tookMs).toBeLessThan(6_000)
  })

  it('is not delayed by a steady flow of one-way calls', async () => {
    const { put, shutDown } = await start()
    const send = async (): Promise<void> => {
      for (;;) await put(100).then(() => net.sleep(7))
    }
    send().catch(() => {})
    expect((await shutDown(10_000)).tookMs).toBeLessThan(3_000)
  })
})

it.each([
  ['remote', 'reference'],
  ['local', 'reference'],
  ['local', 'clone'],
] as const)('a call that a %s instance refuses keeps its arguments over two failovers (%s)', async (first, local) => {
  const providers = [await net.node({ local }), await net.node(), await net.node()] as const
  const caller = first === 'local' ? providers[0] : await net.node()
  const received: unknown[] = []
  const book = async (payment: unknown): Promise<void> => {
    received.push(structuredClone(payment))
    await net.sleep(5)
    throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
  }
  for (const node of providers) await node.provide('ledger', { book })
  caller.on('fault', () => {})
  await net.settled()
  const payment = { cents: 100, receipt: Uint8Array.of(1, 2) }
  const original = structuredClone(payment)
  await net.run(caller.callCb('ledger', 'book', [payment], { oneWay: true }))
  payment.cents = 999
  payment.receipt.fill(0)
  await net.advance(1_000)
  expect(received).toEqual([original, original, original])
})

it('a refused call is reported as lost if its filter throws during the failover', async () => {
  const [caller, ledger] = [await net.node(), await net.node()]
  const book = (): never => {
    throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
  }
  await ledger.provide('ledger', { book })
  const faults: string[] = []
  caller.on('fault', ({ message }) => faults.push(message))
  await net.settled()
  let request: { node: string } | undefined = { node: ledger.name }
  await net.run(caller.callCb('ledger', 'book', [], { oneWay: true, where: ({ node }) => node === request!.node }))
  request = undefined
  await net.advance(2_000)
  expect(faults).toEqual([expect.stringContaining('the database is down')])
})

describe('a local call that another instance could take', () => {
  async function start(local: 'reference' | 'clone') {
    const [caller, other] = [await net.node({ local }), await net.node()]
    const received: unknown[] = []
    await caller.provide('search', {
      index: async () => {
        await net.sleep(5)
        throw new RpcError('UNAVAILABLE', 'the index is down', { executed: 'no' })
      },
    })
    await other.provide('search', { index: (batch: unknown) => void received.push(batch) })
    await net.settled()
    const send = (batch: unknown) =>
      net.run(caller.callCb('search', 'index', [batch], { oneWay: true, localFirst: true }))
    return { send, received }
  }

  it.each([
    ['reference', 1_000_000],
    ['clone', 1_000_000],
  ] as const)('is resent with its original argument (%s, %i bytes)', async (local, size) => {
    const { send, received } = await start(local)
    const batch = { text: 'x'.repeat(size), isChanged: false }
    await send(batch)
    batch.isChanged = true
    await net.advance(1_000)
    expect(received).toMatchObject([{ isChanged: false }])
  })
})
