/** A cluster in virtual time for testing the load balancer: one caller, and instances whose behaviour the test controls. */
import type { CallCbOptions, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

export const FAILED = 'failed'
export const METHODS: readonly string[] = ['get', 'put', 'list', 'count', 'find', 'move', 'poll']

/** Runs inside the instance `node` for each call. */
type Work = (node: string, method: string, argument: unknown) => unknown

interface Traffic {
  readonly ms: number
  readonly everyMs?: number
  /** The methods to call in rotation. */
  readonly methods?: readonly string[]
  readonly options?: CallCbOptions
}

export interface Shop extends AsyncDisposable {
  readonly net: TestNetwork
  readonly caller: ShoalNode
  /** Starts a node that does not provide the service. */
  readonly start: (name: string) => Promise<ShoalNode>
  work: Work
  /** Starts an instance of the service. */
  add(name: string): Promise<void>
  traffic(traffic: Traffic): Promise<string[]>
}

/** A caller `a0` and the given instances of `shop`. The first letter of a name is its zone, if there are zones. */
export async function cluster(
  instances: readonly string[],
  { hasZones = true, local = 'clone' }: { hasZones?: boolean; local?: 'clone' | 'reference' } = {},
): Promise<Shop> {
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  const start = (name: string): Promise<ShoalNode> =>
    net.node({ name, local, ...(hasZones && { zone: name.charAt(0) }) })
  const caller = await start('a0')
  const shop: Shop = {
    net,
    caller,
    start,
    work: () => net.sleep(10),
    async add(name: string): Promise<void> {
      const handlers = METHODS.map((each) => [
        each,
        async (argument: unknown) => {
          await shop.work(name, each, argument)
          return name
        },
      ])
      async function* follow() {
        yield name
        await new Promise(() => {})
      }
      const node = name === 'a0' ? caller : await start(name)
      await net.run(node.provide('shop', { ...Object.fromEntries(handlers), follow }))
      await net.settled()
    },
    /** Resolves with the instance that answered each call, or `FAILED`. */
    traffic({ ms, everyMs = 50, methods = ['get'], options }: Traffic): Promise<string[]> {
      return net.run(async () => {
        const calls: Promise<string>[] = []
        for (let i = 0; i < ms / everyMs; i++) {
          calls.push(caller.callCb<string>('shop', methods[i % methods.length]!, [], options).catch(() => FAILED))
          await net.sleep(everyMs)
        }
        return Promise.all(calls)
      })
    },
    [Symbol.asyncDispose]: () => net.close(),
  }
  for (const name of instances) await shop.add(name)
  return shop
}

export function share(answers: readonly string[], prefix: string): number {
  return answers.filter((answer) => answer.startsWith(prefix)).length / answers.length
}

export function fail(): never {
  throw new Error('no connection to the database')
}
