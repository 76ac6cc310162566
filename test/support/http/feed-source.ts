/** A service with a shared feed, whose calls a test drives by hand, and a reader for the responses. */
import { PassThrough } from 'node:stream'
import { z } from 'zod'
import { type Contract, currentCall, defineService, type ShoalNode, stream } from '../../../src/index.ts'

export const EVENTS = { accept: 'text/event-stream' }
export const LINES = { accept: 'application/x-ndjson' }

const feedOf = (route: string) =>
  stream({
    http: { route, shared: true, errors: { SUSPENDED: 503 } },
    input: z.object({ id: z.string(), tags: z.set(z.string()).optional() }),
    output: z.unknown(),
    timeout: Number.POSITIVE_INFINITY,
    window: 1,
  })

const contract = defineService(
  'feeds',
  { version: '1.0.0', errors: { SUSPENDED: z.object({}) } },
  { watch: feedOf('GET /:id'), other: feedOf('GET /other/:id') },
)

export const Feeds: Contract = contract
export const suspended = (): Error => contract.errors.SUSPENDED({})

export class FeedSource {
  readonly calls: { headers: unknown; signal: AbortSignal | undefined; items: PassThrough }[] = []
  /** Runs at the start of each call, and returns its first items. */
  start = (): unknown[] => [0]

  provide(node: ShoalNode): Promise<unknown> {
    return node.provide(contract, { watch: () => this.#items(), other: () => this.#items() })
  }

  /** The latest call yields the value, or throws it if it is an error. `null` ends the call. */
  send(value: unknown): void {
    this.calls.at(-1)?.items.push(value)
  }

  async *#items(): AsyncGenerator<unknown> {
    const { headers, signal } = currentCall() ?? {}
    const items = new PassThrough({ objectMode: true })
    signal?.addEventListener('abort', () => items.end())
    this.calls.push({ headers, signal, items })
    yield* this.start()
    for await (const item of items) {
      if (item instanceof Error) throw item
      yield item
    }
  }
}

/** Reads a body in the background. Once the body is over, its text ends with `<end>` or `<aborted>`. */
export function collect(body: AsyncIterable<Uint8Array> | null): { text: string } {
  const result = { text: '' }
  const read = async (): Promise<void> => {
    for await (const chunk of body ?? []) result.text += Buffer.from(chunk).toString()
    result.text += '<end>'
  }
  read().catch(() => (result.text += '<aborted>'))
  return result
}

/** Returns the metrics of the shared calls and of their viewers. */
export function feedCounts(node: ShoalNode): number[] {
  return [...node.metrics().matchAll(/^shoal_http_shared_\w+\{.*shoal_method="watch".*\} (\d+)$/gm)].map(([, count]) =>
    Number(count),
  )
}
