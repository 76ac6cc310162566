/** Subscription churn. Each user who is logged in has one subscription, and no topic is ever used for a second user. */
import type { ShoalNode, Subscription } from '../../src/index.ts'

/** With this many users, the subscription list is too large for gossip, so other nodes must fetch every version of it. */
const USERS_ONLINE = 100

export class Sessions {
  readonly #subscribe: () => Promise<Subscription>
  /** Oldest first. */
  readonly #online: Promise<Subscription>[]

  /** `prefix` must be unique to this process. */
  constructor(node: ShoalNode, prefix: string, handler: (data: never) => unknown) {
    let users = 0
    this.#subscribe = () => node.subscribe(`user.${prefix}-${++users}.inbox`, handler)
    this.#online = Array.from({ length: USERS_ONLINE }, this.#subscribe)
  }

  /** Subscribes for a new user, and returns the topic. */
  async logIn(): Promise<string> {
    const subscribing = this.#subscribe()
    this.#online.push(subscribing)
    return (await subscribing).event
  }

  /** Unsubscribes for the oldest user, and returns the topic. */
  async logOut(): Promise<string> {
    const subscription = await this.#online.shift()!
    await subscription.stop()
    return subscription.event
  }
}
