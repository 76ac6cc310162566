/** What the events module needs from its node. Each class of the module picks the members that it uses. */
import type { Clock } from '../base/clock.ts'
import type { ShoalError } from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import type { FeedListener, Instance, ServiceMeta } from '../registry/index.ts'
import type { Rpc } from '../rpc/index.ts'
import type { HeapMeasure } from './backlogs/context-budget.ts'
import type { PublishOptions } from './event-options.ts'

export interface EventsParts {
  /** Name of this node. */
  readonly node: string
  readonly rpc: Rpc
  readonly clock: Clock
  readonly random: Random
  readonly registry: {
    getInstances(service: string): readonly Instance[]
    subscribe(listener: FeedListener): unknown
    /** Whether the failure detector suspects the node. */
    isSuspect(node: string): boolean
  }
  readonly onFault: (fault: ShoalError) => void
  /** Whether the node is neither leaving nor closed. */
  readonly isOpen: () => boolean
  readonly hasLeft: (node: string, aliveAt?: number) => boolean
  /** Returns the names of the other shoal nodes that are alive or suspected. */
  readonly listPeers: () => readonly string[]
  /** The size of the heap's pages, or of the objects in them. */
  readonly heapBytes: (measure: HeapMeasure) => number
  /** Whether the process is near the memory limit of its container. Backlogs must then stop growing. */
  readonly isMemoryLow: () => boolean
  readonly hasOutgoingMiddleware: boolean
  /** Whether local handlers get the published object itself. */
  readonly isByReference: boolean
  readonly publishInSpan: PublishInSpan | undefined
  /** A lower bound for the timeouts of `publish` and `subscribe`. */
  readonly timeoutMsMin: number
  /** Registers the built-in service through which this node receives events. */
  readonly provide: (methods: object, meta: ServiceMeta) => Promise<AnnouncedService>
  /** Serves these methods of the built-in service while the node has no subscribers, and announces nothing. */
  readonly provideFallback: (methods: object) => void
}

/** Runs `send` with the headers that carry the span of a published event. */
export type PublishInSpan = <Result>(
  event: string,
  headers: PublishOptions['headers'],
  send: (headers: PublishOptions['headers']) => Promise<Result>,
) => Promise<Result>

export interface AnnouncedService {
  setMeta(meta: ServiceMeta): void
}
