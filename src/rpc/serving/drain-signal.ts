/**
 * Provides `currentCall().drainSignal`, which notifies the running handlers of a service that the service is draining.
 * The signal is only a notification and does not cancel the calls.
 */
import { captureContext } from '../../base/async-context.ts'
import { ChurnSet } from '../../base/churn-map.ts'
import { ShoalError } from '../../base/errors.ts'

/** The signal of one call. */
export interface DrainSignal {
  readonly signal: AbortSignal
  /** Whether the signal is aborted and may have made the handler return early. */
  mayHaveStoppedHandler(): boolean
  release(): void
}

export class DrainNotifier {
  readonly #service: string
  /** The functions that abort the signals of the running calls. */
  readonly #waiting = new ChurnSet<(reason: ShoalError) => void>()
  #reason: ShoalError | undefined

  constructor(service: string) {
    this.#service = service
  }

  /**
   * Creates a signal that is aborted when the service drains, or already is. Its listeners run in the current async
   * context.
   */
  open(): DrainSignal {
    const controller = new AbortController()
    const inContext = captureContext()
    const abort = (reason: ShoalError): void => {
      this.#waiting.delete(abort)
      inContext(() => controller.abort(reason))
    }
    if (this.#reason === undefined) this.#waiting.add(abort)
    else abort(this.#reason)
    const { signal } = controller
    // A handler whose latest `throwIfAborted()` has passed would have thrown if it had stopped early.
    let hasPassedCheck = false
    const throwIfAborted = (): void => {
      hasPassedCheck = !signal.aborted
      if (signal.aborted) throw signal.reason
    }
    Object.defineProperty(signal, 'throwIfAborted', { value: throwIfAborted, configurable: true, writable: true })
    return {
      signal,
      mayHaveStoppedHandler: () => signal.aborted && !hasPassedCheck,
      release: () => void this.#waiting.delete(abort),
    }
  }

  get isDraining(): boolean {
    return this.#reason !== undefined
  }

  begin(): void {
    this.#reason ??= new ShoalError('CLOSED', `'${this.#service}' is draining and accepts no new calls`)
    for (const abort of [...this.#waiting]) abort(this.#reason)
  }

  /** The service accepts calls again. Signals that were already aborted stay aborted. */
  end(): void {
    this.#reason = undefined
  }
}
