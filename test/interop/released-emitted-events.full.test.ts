/** Subscribers that run released versions receive the events of `emit`, on real sockets. */
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import * as current from '../../src/index.ts'
import { keyedState, memoryStore } from '../../src/keyed/index.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

const OPTIONS = { bind: '127.0.0.1:0', cluster: 'mixed', logger: { debug() {}, info() {}, warn() {}, error() {} } }

function defineWallets({ defineService, event }: typeof current) {
  const input = z.object({ amount: z.bigint(), at: z.date() })
  return defineService('wallets', { version: '1.0.0' }, { debited: event({ input, groups: ['credits'] }) })
}

for (const release of WIRE_RELEASES) {
  it.skipIf(!isInHistory(release))(
    `release ${release} gets emitted events in order, also after a failure`,
    async () => {
      const released = (await importRelease(release)) as typeof current
      const subscriber = await released.createNode(OPTIONS)
      onTestFinished(() => subscriber.close())
      const faults: unknown[] = []
      subscriber.on('fault', (fault) => void faults.push('code' in fault && fault.code))
      const attempts: { data: unknown; tenant: string | undefined; id: string; retry: number }[] = []
      const copies: string[] = []
      const { debited } = defineWallets(released).events
      const credit = (data: unknown, _event: string, delivery: current.EventDelivery): void => {
        attempts.push({ data, tenant: released.currentCall()?.headers['tenant'], ...delivery })
        if (attempts.length === 1) throw new Error('the first attempt fails')
      }
      await Promise.all([
        subscriber.subscribe(debited, credit, { group: 'credits' }),
        subscriber.subscribe(debited, (_data, _event, { id }) => void copies.push(id)),
        subscriber.subscribe('ready', () => {}),
      ])

      const node = await current.createNode({ ...OPTIONS, seeds: [subscriber.address] })
      onTestFinished(() => node.close())
      const [Wallets, store] = [defineWallets(current), memoryStore()]
      const wallets = keyedState<number>(node, Wallets, { store })
      await node.provide(Wallets, {})
      await until('the subscriptions have arrived', async () => (await node.publish('ready')) > 0)
      const [first, second] = [1n, 2n ** 70n].map((amount) => ({ amount, at: new Date(5) }))
      await wallets.update('ann', () => {
        for (const data of [first, second]) wallets.emit(Wallets.events.debited, data!, { headers: { tenant: 'acme' } })
        return 1
      })
      await until('the row has no events', async () => (await store.load('ann'))?.json === '1' && copies.length === 2)

      expect(attempts).toEqual([
        { data: first, tenant: 'acme', id: copies[0], retry: 0 },
        { data: first, tenant: 'acme', id: copies[0], retry: 1 },
        { data: second, tenant: 'acme', id: copies[1], retry: 0 },
      ])
      expect(faults).not.toContain('CONTRACT_MISMATCH')
    },
  )
}
