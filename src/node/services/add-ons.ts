/** The libraries that take part in the life of this node's services, through `node.attach`. */
import { systemClock } from '../../base/clock.ts'
import { asError } from '../../base/errors.ts'
import { callable, checkOptions, checkValue, flag, nameRule, type Rules, text } from '../../base/options.ts'
import { ignoreRejection, runGuarded, within } from '../../base/promises.ts'
import { checkMeta, type ServiceMeta, type ServiceStatus } from '../../registry/index.ts'
import type { Registration } from './registration.ts'
import type { ServiceHook } from './service-hooks.ts'

/** The hooks with which a library takes part in the life of a service. See `ShoalNode.attach`. */
export interface AddOnHooks {
  /**
   * Runs before the provider's `start` hook, shares its timeout, and fails like that hook. It can run again after a
   * failed start or a `deactivate`. It runs only if it was attached before `provide`.
   */
  readonly start?: ServiceHook
  /**
   * Returns whether the library is running work of the service other than calls. `stop` and `deactivate` wait for that
   * work as they wait for calls. To delay a `leave` too, use `onLeave`.
   */
  readonly isBusy?: () => boolean
  /** Runs when the node closes, after the stop hooks, and can make no calls. The node waits for it for up to 2 s. */
  readonly close?: () => unknown
}

/** A library's handle on this node's instance of a service. Returned by `node.attach`. */
export interface AddOn {
  /** The status of the instance, or undefined while this node does not provide the service. */
  readonly status: ServiceStatus | undefined
  /**
   * Replaces the fields that this add-on adds to the provider's `meta`, so begin their names with the library's name.
   * Throws INVALID_ARGUMENT or TOO_LARGE, and the previous fields then stay in effect.
   */
  setMeta(meta: ServiceMeta): void
  /**
   * Gives the instance the status `failed` whenever it would be running, until `restore` is called or the service stops.
   * It has no effect while the node does not provide the service.
   */
  fail(reason: string): void
  /** Undoes `fail`. The instance runs again unless its health check or another add-on fails it. */
  restore(): void
}

interface Attached {
  readonly service: string
  readonly hooks: AddOnHooks
  meta: ServiceMeta
  /** `isBusy` is polled, so only its first failure is reported. */
  hasIsBusyFailed?: boolean
}

const HOOK_RULES: Rules<AddOnHooks> = { start: callable, isBusy: callable, close: callable }
const CLOSE_MS_MAX = 2_000

export class AddOns {
  readonly #all: Attached[] = []
  readonly #registrations: ReadonlyMap<string, Registration>
  readonly #report: (thrown: unknown) => void

  constructor(registrations: ReadonlyMap<string, Registration>, onFault: (error: Error) => void) {
    this.#registrations = registrations
    this.#report = (thrown) => onFault(asError(thrown))
  }

  attach(service: string, hooks: AddOnHooks): AddOn {
    checkValue('service', service, nameRule)
    const attached: Attached = { service, hooks: checkOptions('attach', hooks, HOOK_RULES), meta: {} }
    this.#all.push(attached)
    const registration = (): Registration | undefined => this.#registrations.get(service)
    return {
      get status() {
        return registration()?.status
      },
      setMeta(meta) {
        const previous = attached.meta
        attached.meta = checkMeta(service, meta)
        try {
          registration()?.handleAddedMeta()
        } catch (error) {
          attached.meta = previous
          throw error
        }
      },
      fail(reason) {
        checkValue('reason', reason, text)
        registration()?.runner.fail(attached, reason)
      },
      restore: () => registration()?.runner.restore(attached),
    }
  }

  /** Returns a hook that runs the start hooks of the add-ons that are attached now, and then the provider's hook. */
  withStartHooks(service: string, start: ServiceHook | undefined): ServiceHook | undefined {
    const starting = this.#of(service).filter(({ hooks }) => hooks.start !== undefined)
    if (starting.length === 0) return start
    return async (options) => {
      for (const { hooks } of starting) {
        await hooks.start?.(options)
        options.signal.throwIfAborted()
      }
      return start?.(options)
    }
  }

  metaOf(service: string): ServiceMeta {
    return Object.assign({}, ...this.#of(service).map(({ meta }) => meta))
  }

  isBusy(service: string): boolean {
    const ask = (hooks: AddOnHooks) =>
      checkValue('the result of isBusy', ignoreRejection(hooks.isBusy?.() ?? false), flag)
    return this.#of(service).some((attached) => {
      const reportOnce = (thrown: unknown): void => {
        if (!attached.hasIsBusyFailed) this.#report(thrown)
        attached.hasIsBusyFailed = true
      }
      return runGuarded(() => ask(attached.hooks), reportOnce)
    })
  }

  /** Never rejects. The limit is in real time, because a hook closes real connections even on a test network. */
  async close(): Promise<void> {
    const closing = this.#all.map(({ hooks }) => Promise.try(() => hooks.close?.()).catch(this.#report))
    if (closing.length > 0) await within(Promise.all(closing), CLOSE_MS_MAX, systemClock)
  }

  #of(service: string): Attached[] {
    return this.#all.filter((each) => each.service === service)
  }
}
