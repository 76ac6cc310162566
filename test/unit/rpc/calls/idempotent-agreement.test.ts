/** Whether a call is repeated when the caller and the providers disagree about `idempotent`. */
import { afterEach, describe, expect, it } from 'vitest'
import { defineService, method, type ShoalNode, type StubOptions } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const contract = (idempotent: boolean) =>
  defineService('payments', { version: '1.0.0' }, { charge: method<[], string>({ idempotent }) })
type Provider = 'idempotent' | 'not idempotent' | 'no contract'

let net: TestNetwork
afterEach(() => net.close())

/** Makes one charge, which starts on the first provider because only that provider is in the caller's zone. */
async function charge(providers: Provider[], event: 'crash' | 'pause' | 'hedge', options: StubOptions = {}) {
  net = createTestNetwork({ seed: 5, latencyMs: 1 })
  const nodes: ShoalNode[] = []
  const runs: number[] = []
  for (const [index, kind] of providers.entries()) {
    const node = await net.node({ name: `payments-${index}`, zone: index === 0 ? 'near' : 'far' })
    const impl = {
      async charge() {
        runs.push(index)
        await net.sleep(30)
        return kind
      },
    }
    await (kind === 'no contract'
      ? node.provide('payments', impl, { version: contract(true).version })
      : node.provide(contract(kind === 'idempotent'), impl))
    nodes.push(node)
  }
  const caller = await net.node({ name: 'caller', zone: 'near' })
  await net.settled()
  const payments = caller.stub(contract(true), options)
  for (let i = 0; i < 30; i++) await net.run(payments.charge())
  runs.length = 0
  const outcome = payments
    .$with(event === 'hedge' ? { hedge: 10 } : {})
    .charge()
    .catch((error: unknown) => error)
  await net.advance(5)
  if (event === 'crash') net.crash(nodes[0]!)
  if (event === 'pause') {
    net.freeze(nodes[0]!)
    await net.advance(1_500)
    net.thaw(nodes[0]!)
  }
  return { outcome: await net.run(outcome), runs }
}

describe.each(['crash', 'pause', 'hedge'] as const)(
  'a call that its caller regards as idempotent, after a %s,',
  (event) => {
    it.each<[Provider, Provider]>([
      ['not idempotent', 'not idempotent'],
      ['not idempotent', 'idempotent'],
      ['idempotent', 'not idempotent'],
    ])('runs once if the first instance is %s and the second is %s', async (...providers) => {
      // Without a third instance, early failover would spare the second one regardless of its contract.
      const { outcome, runs } = await charge([...providers, providers[1]], event)
      expect(runs).toEqual([0])
      expect(outcome).toEqual(event === 'crash' ? expect.objectContaining({ executed: 'maybe' }) : providers[0])
    })

    it('is repeated only on an instance that agrees', async () => {
      const { runs } = await charge(['idempotent', 'not idempotent', 'not idempotent', 'idempotent'], event)
      expect(runs).toEqual([0, 3])
    })

    it('is repeated on providers without a contract', async () => {
      expect((await charge(['no contract', 'no contract', 'no contract'], event)).runs).toHaveLength(2)
    })

    it('is repeated if the stub has the option idempotent', async () => {
      const { runs } = await charge(['not idempotent', 'not idempotent', 'not idempotent'], event, { idempotent: true })
      expect(runs).toHaveLength(2)
    })
  },
)
