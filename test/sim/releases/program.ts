/** Describes a generated program as plain data, so that every build runs exactly the same program. */
import type { Workload } from '../workloads/workload-plan.ts'

/** When the operations of an activity start. */
export type Pace =
  /** Each worker awaits `parallel` operations together, and then starts its next ones. */
  | { readonly kind: 'workers'; readonly workers: number; readonly parallel: number }
  /** `parallel` operations start together, at random intervals with this mean. */
  | { readonly kind: 'rate'; readonly intervalMs: number; readonly parallel: number }
  | { readonly kind: 'burst' }

export type Operation =
  | {
      readonly kind: 'call' | 'nested call' | 'one-way call' | 'call to all' | 'publishing call' | 'failing call'
      /** `limited` has a `maxInFlight`. The capacity of `front` is unlimited. */
      readonly service: 'front' | 'limited'
      readonly routing: 'default' | 'key' | 'round-robin' | 'hedge'
    }
  | { readonly kind: 'batch call'; readonly isNested: boolean; readonly sharesMethod: boolean }
  | { readonly kind: 'unknown method' }
  | { readonly kind: 'validated call'; readonly schema: SchemaName; readonly invalidShare: number }
  | { readonly kind: 'download' | 'upload' | 'abandoned download'; readonly items: number }
  | { readonly kind: 'event' | 'handled event' }

export const SCHEMA_NAMES = ['flat', 'transform', 'union', 'asynchronous', 'shared lazy', 'generated lazy'] as const
export type SchemaName = (typeof SCHEMA_NAMES)[number]

/** A series of operations of one kind, from one member or client. */
export interface Activity {
  readonly operation: Operation
  readonly caller: string
  readonly atMs: number
  readonly count: number
  readonly pace: Pace
  /** The mean duration of the handler of a call. */
  readonly handlerMs: number
  readonly distribution: Workload['distribution']
  readonly payloadBytes: number
}

export interface Subscriber {
  readonly name: string
  /** A plain subscriber runs on one member. With any other kind, the members form a consumer group. */
  readonly kind: 'plain' | 'group' | 'group with retries'
  readonly members: readonly string[]
  readonly pattern: string
  readonly handlerMs: number
  readonly maxInFlight: number | undefined
  /** The share of events whose first delivery throws. */
  readonly failingShare: number
  /** What the handler does with each order. */
  readonly followUp: 'nothing' | 'call' | 'publish'
}

export interface Program {
  readonly seed: number
  readonly networkLatencyMs: number
  readonly heapLimitMib: number
  readonly local: 'reference' | 'clone'
  /** Client middleware copies the tenant from an `AsyncLocalStorage` into a header, and server middleware restores it. */
  readonly middleware: 'none' | 'client' | 'client and server'
  /** These members provide the services `front` and `limited`. */
  readonly providers: readonly string[]
  /** The last of these members provides `store`, which the handlers of nested calls use. */
  readonly otherMembers: readonly string[]
  /** The client `forwarded` uses `via` to reach the first provider. */
  readonly clients: readonly ('client' | 'forwarded')[]
  readonly maxInFlight: number
  readonly subscribers: readonly Subscriber[]
  readonly activities: readonly Activity[]
  /** A rolling deploy replaces these members one after another. */
  readonly deploy: { readonly atMs: number; readonly members: readonly string[] }
}
