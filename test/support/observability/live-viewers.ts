/** A service with keyed state, and viewers that keep watching its keys, in virtual time. */
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { type KeyedStore, keyedState } from '../../../src/keyed/index.ts'

const input = z.object({ id: z.string() })

function defineLots(keyPrefix: string) {
  const key = ({ id }: { id: string }): string => keyPrefix + id
  return defineService(
    'lots',
    { version: '1.0.0' },
    {
      watch: stream({ input, key, http: { route: 'GET /lots/:id/feed', shared: true }, timeout: Infinity, window: 1 }),
      watchAlone: stream({ input, key, http: 'GET /lots/:id/own-feed', timeout: Infinity, window: 1 }),
      bid: method({ input, output: z.number(), key }),
    },
  )
}

const Lots = defineLots('')

export const LOT_IDS: readonly string[] = Array.from({ length: 12 }, (_, index) => `lot-${index}`)

export interface LotsOptions {
  /** A prefix makes the provider's keys differ from the affinity keys of its callers, so feeds begin on wrong nodes. */
  readonly keyPrefix?: string
  readonly isHealthy?: () => boolean
  readonly bid?: () => Promise<number>
}

export async function provideLots(node: ShoalNode, store: KeyedStore, options: LotsOptions = {}): Promise<void> {
  const { keyPrefix = '', isHealthy, bid } = options
  const lots = keyedState<number>(node, defineLots(keyPrefix), { store })
  await node.provide(
    Lots,
    {
      watch: ({ id }) => lots.watch(keyPrefix + id),
      watchAlone: ({ id }) => lots.watch(keyPrefix + id),
      bid: bid ?? (({ id }) => lots.update(id, (bids = 0) => bids + 1)),
    },
    isHealthy && { healthCheck: { check: isHealthy, interval: 1_000, timeout: 500 } },
  )
}

export function bidOnEveryLot(node: ShoalNode): Promise<unknown> {
  return Promise.allSettled(LOT_IDS.map((id) => node.stub(Lots).bid({ id })))
}

/** Watches every lot, and reconnects after a second. Returns a growing list of the errors that have ended the feeds. */
export function watchWithStub(node: ShoalNode): Error[] {
  const errors: Error[] = []
  async function follow(id: string): Promise<void> {
    do {
      try {
        for await (const _ of node.stub(Lots).watch({ id }));
      } catch (error) {
        errors.push(error as Error)
      }
    } while (await node.clock.sleep(1_000))
  }
  for (const id of LOT_IDS) void follow(id)
  return errors
}

/** Watches every lot through a gateway. Each viewer connects once, and collects its response. */
export function watchWithGateway(node: ShoalNode, route: 'feed' | 'own-feed' = 'feed'): { text: string }[] {
  const gateway = createGateway(node, [Lots])
  async function read(id: string, viewer: { text: string }): Promise<void> {
    const headers = { accept: 'text/event-stream' }
    const { body } = await gateway.fetch(new Request(`http://shop.test/lots/${id}/${route}`, { headers }))
    for await (const chunk of body ?? []) viewer.text += Buffer.from(chunk).toString()
  }
  return LOT_IDS.map((id) => {
    const viewer = { text: '' }
    read(id, viewer).catch(() => {})
    return viewer
  })
}
