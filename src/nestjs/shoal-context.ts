/** The context that a Nest handler receives through `@Ctx()`, which describes the call or event that it is handling. */
import { BaseRpcContext } from '@nestjs/microservices'
import type { CallContext, EventDelivery } from '../index.ts'

type ContextArguments = [call: CallContext, pattern: string, delivery?: EventDelivery | undefined]

/** The context of the current call or event, which a Nest handler receives through `@Ctx()`. */
export class ShoalContext extends BaseRpcContext<ContextArguments> {
  /** The calling node, and whether its name has been verified. */
  get caller(): CallContext['caller'] {
    return this.args[0].caller
  }

  /** The headers of the call or event. */
  get headers(): CallContext['headers'] {
    return this.args[0].headers
  }

  /** Aborted when the caller unsubscribes or disconnects, and at the deadline. */
  get signal(): AbortSignal {
    return this.args[0].signal
  }

  /** Milliseconds until the deadline of the call. */
  remaining(): number {
    return this.args[0].remaining()
  }

  /** The message pattern or event name. For a handler with wildcards, this is the name that the client used. */
  getPattern(): string {
    return this.args[1]
  }

  /** For an event, its `id` and the number of earlier attempts. Undefined for a message. */
  get delivery(): EventDelivery | undefined {
    return this.args[2]
  }

  /**
   * The headers except shoal's own, including those set by the client's `setOnDispatchHook`. Undefined if there are
   * none.
   */
  getMetadata(): Record<string, string> | undefined {
    const entries = Object.entries(this.headers).filter(([name]) => !name.startsWith('shoal-'))
    return entries.length === 0 ? undefined : Object.fromEntries(entries)
  }
}
