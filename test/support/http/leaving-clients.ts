/**
 * A checkout whose HTTP client leaves while a nested call charges the card. It runs on real sockets without sleeping,
 * and each node may run another release.
 */
import { request } from 'node:http'
import { z } from 'zod'
import type * as current from '../../../src/index.ts'
import { until } from '../until.ts'

export type Library = Pick<typeof current, 'currentCall' | 'defineService' | 'method' | 'stream'>

/** What became of the call that was running when the client left, and of the next call. */
interface Outcome {
  charge?: 'done' | 'cancelled'
  /** `done`, or the code of the error. */
  seat?: string
}

const VERSION = { version: '1.0.0' }

export class LeavingClients {
  #outcome: Outcome = {}
  #finishCharge: (() => void) | undefined

  contractOf({ defineService, method, stream }: Library): current.Contract {
    const input = z.object({})
    return defineService('checkout', VERSION, {
      pay: method({ http: 'POST /pay', input }),
      poll: method({ http: 'POST /poll', input }),
      search: method({ http: 'GET /search', input }),
      answer: stream({ http: 'POST /answer', input, output: z.unknown() }),
    })
  }

  async provideSteps({ currentCall }: Library, node: current.ShoalNode): Promise<void> {
    const charge = async (): Promise<void> => {
      const { promise, resolve } = Promise.withResolvers<'done' | 'cancelled'>()
      currentCall()?.signal.addEventListener('abort', () => resolve('cancelled'))
      this.#finishCharge = () => resolve('done')
      this.#outcome.charge = await promise
    }
    await node.provide('steps', { charge, finishCharge: () => this.#finishCharge?.(), seat: () => 'done' })
  }

  async provideCheckout(library: Library, node: current.ShoalNode): Promise<void> {
    const checkout = async (passesSignal = false): Promise<void> => {
      const { signal } = library.currentCall() as current.CallContext
      const step = (name: string) => node.callCb('steps', name, [], passesSignal ? { signal } : {})
      const charged = step('charge').catch(() => {})
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      // This call follows any cancellation on its connection, and is itself cancelled together with the charge.
      await step('finishCharge').catch(() => {})
      await charged
      this.#outcome.seat = await step('seat').then(String, (error: current.RpcError) => error.code)
    }
    await node.provide(this.contractOf(library), {
      pay: () => checkout(),
      poll: () => checkout(true),
      search: () => checkout(),
      async *answer() {
        yield await checkout()
      },
    } as never)
  }

  /** Sends a request, closes its connection during the charge, and waits for the handler. */
  async leave(url: string, route: string): Promise<Outcome> {
    const outcome: Outcome = {}
    this.#outcome = outcome
    this.#finishCharge = undefined
    const [method, path] = route.split(' ')
    const headers = method === 'POST' ? { 'content-type': 'application/json' } : {}
    const client = request(`${url}${path}`, { method, headers, agent: false }).on('error', () => {})
    client.end(method === 'POST' ? '{}' : undefined)
    await until('the charge has begun', () => this.#finishCharge !== undefined)
    client.destroy()
    await until('both steps have ended', () => Object.keys(outcome).length === 2, { show: () => outcome })
    return outcome
  }
}
