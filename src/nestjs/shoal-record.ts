/** Lets a Nest client set the options of a single call. */
import type { WithAnyHeaders } from '../base/header-collections.ts'
import type { StreamCbOptions } from '../rpc/index.ts'

/** The options of a streaming call, without `signal` and `hedge`. To cancel a call, unsubscribe from its Observable. */
export type ShoalRecordOptions = Omit<StreamCbOptions, 'signal' | 'hedge'>

/**
 * Wraps a payload with options for a single call, like the record classes of Nest's other transports.
 *
 * @example
 * ```ts
 * client.send('orders.get', new ShoalRecord('7', { timeout: 500 }))
 * ```
 */
export class ShoalRecord<Data = unknown> {
  readonly data: Data
  readonly options: ShoalRecordOptions

  constructor(data: Data, options: WithAnyHeaders<ShoalRecordOptions>) {
    this.data = data
    this.options = options
  }
}
