/** Held events and the IDs of jobs outlive their node in a cluster that mixes release 2.0.0 with this version, on loopback. */
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../src/index.ts'
import * as main from '../../src/index.ts'
import * as once from '../../src/once/index.ts'
import { ONCE_SERVICE } from '../../src/once/lease.ts'
import { endedLease, floodLeases, giveToTable } from '../support/add-ons/finished-jobs.ts'
import { importReleaseWithAddOns, isInHistory, type Shoal } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

const RELEASE = '2.0.0'
const PATIENT = { drain: 60_000 }
/** Only the hash of this ID is left after `fillTable`. */
const EVICTED_ID = 'bill:evicted'

type Version = Shoal & typeof once

interface Replica {
  readonly shoal: Version
  readonly node: ShoalNode
}

const current: Version = { ...main, ...once }

describe.skipIf(!isInHistory(RELEASE))(`a cluster of release ${RELEASE} and this version`, () => {
  let released: Version
  let replicas: Replica[] = []
  let faults: string[] = []

  beforeAll(async () => {
    released = await importReleaseWithAddOns(RELEASE)
  })
  afterEach(async () => {
    await Promise.all(replicas.map(({ node }) => node.close()))
    replicas = []
    faults = []
  })

  async function start(shoal: Version): Promise<Replica> {
    const seeds = replicas.map(({ node }) => node.address)
    const node = await shoal.createNode({ cluster: 'mixed', bind: '127.0.0.1:0', seeds })
    node.on('fault', (fault) => void ('code' in fault && fault.code === 'SERVICE_FAILED' && faults.push(fault.message)))
    const replica = { shoal, node }
    replicas.push(replica)
    await until('all nodes know each other', () =>
      replicas.every((each) => each.node.members().filter(({ state }) => state === 'alive').length === replicas.length),
    )
    return replica
  }

  async function startParticipant(shoal: Version): Promise<Replica> {
    const replica = await start(shoal)
    shoal.cronCoordinator(replica.node)
    await until('all nodes know the participant', () =>
      replicas.every(({ node }) => node.getNodes(ONCE_SERVICE).includes(replica.node.name)),
    )
    return replica
  }

  async function stop(replica: Replica): Promise<void> {
    replicas = replicas.filter((each) => each !== replica)
    await replica.node.shutdown(PATIENT)
  }

  const bill = ({ shoal, node }: Replica, id: string) => shoal.runOnce(node, id, () => 'billed')

  function fillTable({ node }: Replica): Promise<unknown> {
    return giveToTable(node, [endedLease(EVICTED_ID, { keepMs: 600_000 }), ...floodLeases()])
  }

  describe.each(['an upgrade', 'a rollback'])('in %s', (direction) => {
    const versions = (): [Version, Version] => (direction === 'an upgrade' ? [released, current] : [current, released])

    it('the successor delivers the events that a publisher has held', async () => {
      const [from, to] = versions()
      const [publisher, { node }] = [await start(from), await start(to)]
      const mailed: unknown[] = []
      let isMailServerUp = false
      const mail = (order: unknown): void => {
        if (!isMailServerUp) throw new Error('no mail server')
        mailed.push(order)
      }
      await node.subscribe('orders.placed', mail, { group: 'mailer', retries: 100 })
      await node.subscribe('probe', () => {})
      await until('the subscriptions are known', async () => (await publisher.node.publish('probe', null)) > 0)
      const orders = [1, 2, 3].map((id) => ({ id, at: new Date(id), items: new Map([['tea', id]]) }))
      for (const order of orders) await publisher.node.publish('orders.placed', order)
      await publisher.node.shutdown({ drain: 0 })
      isMailServerUp = true
      await until('the events are handled', () => mailed.length >= 3 && node.inspect().events.held === 0)
      expect(new Set(mailed)).toEqual(new Set(orders))
    })

    it.each([
      ['uses shoal/once', startParticipant],
      ['has not used shoal/once yet', start],
    ])('a successor that %s repeats no job of an overflowing table', async (_, startSuccessor) => {
      const [from, to] = versions()
      const old = await startParticipant(from)
      await fillTable(old)
      expect(await bill(old, 'bill:latest')).toMatchObject({ ran: true })
      const next = await startSuccessor(to)
      await stop(old)
      const results = await Promise.all(['bill:latest', 'flood-10249:mail', 'bill:new'].map((id) => bill(next, id)))
      expect(results).toEqual([{ ran: false }, { ran: false }, { ran: true, value: 'billed' }])
      expect(faults.filter((message) => message.includes('hand over'))).toEqual([])
    })
  })

  it('a released node skips a job that an upgraded arbiter knows only by its hash', async () => {
    await fillTable(await startParticipant(current))
    expect(await bill(await startParticipant(released), EVICTED_ID)).toEqual({ ran: false })
  })

  it('a released node that has not used shoal/once carries the hashes from one upgraded node to the next', async () => {
    const old = await startParticipant(current)
    await fillTable(old)
    const holder = await start(released)
    await stop(old)
    const next = await start(current)
    await stop(holder)
    expect({ result: await bill(next, EVICTED_ID), faults }).toEqual({ result: { ran: false }, faults: [] })
  })
})
