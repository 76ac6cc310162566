/** The IDs for which the lease table has no room, in one table and through deploys and crashes. Virtual time. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { FINISHED_IDS_MAX, type FinishedBatch, FinishedIds } from '../../../src/once/finished-ids.ts'
import { cronCoordinator, runOnce } from '../../../src/once/index.ts'
import { type Lease, ONCE_SERVICE, OUTCOMES } from '../../../src/once/lease.ts'
import { LeaseTable } from '../../../src/once/lease-table.ts'
import { endedLease, floodLeases, giveToTable } from '../../support/add-ons/finished-jobs.ts'
import { faults, net, start, startNetwork } from './once-scene.ts'

const MINUTE = 60_000

/** A batch with the hashes of no real IDs. */
function fillerBatch(count: number, keepMs: number): FinishedBatch {
  const entries = Array.from({ length: count }, (_, index) => `${`${index}`.padStart(11, 'A')}00`)
  return { finished: entries.join(' '), keepMs }
}

describe('FinishedIds', () => {
  it('gives another node the outcome and the remaining time of each ID', () => {
    const [sender, receiver] = [new FinishedIds(), new FinishedIds()]
    const leases = Array.from({ length: 2_500 }, (_, index) =>
      endedLease(`bill:${index}`, { outcome: OUTCOMES[index % 4]!, keepMs: 1 + ((index * 7_919) % 5_000) ** 2 }),
    )
    for (const lease of leases) sender.add(lease, 100 + lease.keepMs)
    receiver.merge(sender.batches(100), 5_000)
    const summary = (lease: Lease | undefined) => `${lease?.id} ${lease?.outcome} ${lease?.keepMs}`
    expect(leases.map(({ id }) => summary(receiver.find(id, 5_000)))).toEqual(leases.map(summary))
  })

  it('keeps its wire format, whose hashes have 66 bits', () => {
    const ids = new FinishedIds()
    ids.add(endedLease('a', { outcome: 'failed' }), 1_000)
    ids.add(endedLease('b'), 1_036)
    expect(ids.batches(0)).toEqual([{ finished: 'wQD5XBkT+cc00 rI2DQruyNi0110', keepMs: 1_036 }])
  })

  it('tells apart IDs that differ only in a lone surrogate', () => {
    const ids = new FinishedIds()
    ids.add(endedLease('greet:\ud83d'), 1_000)
    expect(ids.find('greet:\ud83e', 0)).toBeUndefined()
  })

  it('takes the later run of an ID whose earlier run has expired', () => {
    const [sender, receiver] = [new FinishedIds(), new FinishedIds()]
    receiver.add(endedLease('sync', { outcome: 'failed' }), 1_000)
    sender.add(endedLease('sync'), 9_000)
    receiver.merge(sender.batches(2_000), 2_000)
    expect(receiver.find('sync', 2_000)).toMatchObject({ outcome: 'succeeded', keepMs: 7_000 })
  })

  it('ignores malformed batches', () => {
    const ids = new FinishedIds()
    const { finished } = fillerBatch(1, 0)
    const times = [Number.NaN, Number.POSITIVE_INFINITY, -1, '5', undefined]
    const others = [null, 7, { finished: [finished], keepMs: 5 }, { finished: 'AAAAAAAAAAA90', keepMs: 5 }]
    ids.merge([...others, ...times.map((keepMs) => ({ finished, keepMs }))], 0)
    expect(ids.size).toBe(0)
  })
})

describe('a table that has evicted a finished ID', () => {
  const onOverflow = vi.fn()
  const attempt = (phase: Lease['phase']): Lease => endedLease('bill:1', { node: 'other', phase, keepMs: 3_000 })
  let table: LeaseTable

  beforeEach(() => {
    onOverflow.mockClear()
    table = new LeaseTable(({ node }) => node === 'other', onOverflow)
    table.merge([endedLease('bill:1', { keepMs: MINUTE }), ...floodLeases()], 0)
    expect(table.find('bill:1', 0)).toBeUndefined()
  })

  it.each(['asks', 'runs'] as const)('rejects a lease in the phase %s until the ID expires', (phase) => {
    expect(table.write(attempt(phase), MINUTE - 1)).toMatchObject({ phase: 'ended', outcome: 'succeeded', keepMs: 1 })
    expect(table.write(attempt(phase), MINUTE)).toBeUndefined()
    expect(onOverflow).not.toHaveBeenCalled()
  })

  it('does not take its run for lost if another arbiter has missed its end', () => {
    table.merge([attempt('runs')], 1)
    expect(table.lost(1)).toEqual([])
  })

  it('frees the memory of expired IDs although nothing is written', () => {
    table.sweep(3 * 60 * MINUTE)
    expect(table.finished.size).toBe(0)
  })

  it('keeps that ID when the hashes are at their limit, and reports the forgotten IDs once a minute', () => {
    table.mergeFinished([fillerBatch(FINISHED_IDS_MAX - table.finished.size, 10 * MINUTE)], 0)
    table.mergeFinished([fillerBatch(10, 10 * MINUTE)], 0)
    expect(onOverflow).not.toHaveBeenCalled()
    const reportsAfterEviction = (now: number): number => {
      table.merge(floodLeases(`at-${now}`).slice(0, 250), now)
      return onOverflow.mock.calls.length
    }
    expect([1, 2].map(reportsAfterEviction)).toEqual([1, 1])
    expect(table.write(attempt('asks'), 2)).toBeDefined()
    expect([2 * MINUTE, 10 * MINUTE].map(reportsAfterEviction)).toEqual([2, 2])
    expect(table.finished.size).toBeLessThan(1_000)
  })
})

describe('a cluster that knows a job only by its hash', () => {
  let old: ShoalNode

  async function startParticipant(name: string): Promise<ShoalNode> {
    const node = await start(name)
    cronCoordinator(node)
    await net.advance(3_000)
    return node
  }

  const bill = (node: ShoalNode, id = 'bill:1') => net.run(runOnce(node, id, () => 'billed'))

  beforeEach(async () => {
    startNetwork()
    old = await start('old')
    await bill(old)
    await net.run(runOnce(old, 'bill:2', () => Promise.reject(new Error('declined'))).catch(() => {}))
    await net.run(giveToTable(old, floodLeases()))
  })
  afterEach(() => net.close())

  it('does not repeat the job, and reports its outcome', async () => {
    expect(await bill(old)).toEqual({ ran: false })
    expect(await bill(old, 'bill:2')).toMatchObject({ ran: false, reason: 'failed' })
    expect(faults).toEqual([])
  })

  it('does not repeat the job after its first arbiter has crashed', async () => {
    const next = await startParticipant('next')
    net.crash(old)
    await net.until(() => next.getNodes(ONCE_SERVICE).length === 1)
    expect(await bill(next)).toEqual({ ran: false })
  })

  it('hands over the IDs that the arbiter has evicted since its successor has started', async () => {
    const next = await startParticipant('next')
    await net.run(giveToTable(old, [endedLease('bill:3', { keepMs: MINUTE }), ...floodLeases('later')]))
    await net.run(old.shutdown())
    expect({ result: await bill(next, 'bill:3'), faults }).toEqual({ result: { ran: false }, faults: [] })
  })

  it('does not repeat the job after deploys to nodes that have not used shoal/once yet', async () => {
    const idle = await start('idle')
    await net.settled()
    await net.run(old.shutdown())
    const next = await start('next')
    await net.settled()
    await net.run(idle.shutdown())
    expect(await bill(next)).toEqual({ ran: false })
    expect(await bill(next, 'bill:2')).toMatchObject({ reason: 'failed' })
    expect(faults).toEqual([])
  })

  it('stores each hash once on a holder, however many nodes hand it over', async () => {
    const holder = await start('holder')
    const heldHashes = async (): Promise<string[]> =>
      (await net.run(holder.inherit(ONCE_SERVICE))).flatMap(({ data }) => JSON.parse(data).finished?.split(' ') ?? [])
    await net.settled()
    await net.run(old.shutdown())
    const next = await startParticipant('next')
    await net.run(giveToTable(next, [fillerBatch(1, MINUTE)]))
    await net.run(next.shutdown())
    const hashes = (await heldHashes()).map((entry) => entry.slice(0, 11))
    expect(hashes).toContain('AAAAAAAAAA0')
    expect(hashes).toHaveLength(new Set(hashes).size)
  })

  it('emits a fault, and loses no lease, if a holder has no room for all hashes', async () => {
    await net.run(giveToTable(old, [fillerBatch(190_000, 600 * MINUTE)]))
    await bill(old, 'report:1')
    const next = await start('next')
    await net.settled()
    await net.run(old.shutdown())
    expect(faults).toEqual([expect.stringContaining('With over 100,000 IDs, that node must already use shoal/once')])
    expect(await bill(next, 'report:1')).toEqual({ ran: false })
  })
})
