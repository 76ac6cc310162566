/** The public types of event handlers and subscriptions. */

/** Called with the data of an event and its name. */
export type EventHandler<Data = unknown> = (data: Data, event: string) => unknown

/** The handler that `subscribe` takes: an {@link EventHandler} that also receives delivery details. */
export type DeliveryHandler<Data = unknown> = (data: Data, event: string, delivery: EventDelivery) => unknown

/** The third argument of an event handler. */
export interface EventDelivery {
  /** The ID of the event. It stays the same on redelivery, so you can use it to skip duplicates. */
  readonly id: string
  /**
   * The number of earlier attempts that failed. It is 0 on the first delivery, and always 0 for a published event in a
   * group without `retries`. For an event of `emit`, the count starts again when its key moves to another process.
   */
  readonly retry: number
}

/** Returned by `node.subscribe`. */
export interface Subscription extends AsyncDisposable {
  /** The event name or pattern. A subscription to the contract of `orders` has `orders.*`. */
  readonly event: string
  /** The consumer group, if the subscription has one. */
  readonly group: string | undefined
  /** Unsubscribes. Resolves when the running handlers of this subscription have finished. */
  stop(): Promise<void>
}
