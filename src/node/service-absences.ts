/** Measures how long each service has had no running instance, for the option `failFastAfter`. */
import { BoundedMap } from '../base/bounded-map.ts'
import { isBuiltIn } from '../base/names.ts'
import type { RegistryEvent, ServiceSource } from '../registry/index.ts'

const SERVICES_MAX = 10_000

export class ServiceAbsences {
  readonly #services: Pick<ServiceSource, 'countInstances'>
  readonly #now: () => number
  /** When each service last lost an instance. */
  readonly #downAt = new BoundedMap<string, number>(SERVICES_MAX)
  #watchedSince: number

  constructor(services: Pick<ServiceSource, 'countInstances'>, now: () => number) {
    this.#services = services
    this.#now = now
    this.#watchedSince = now()
  }

  handleEvent({ type, instance }: RegistryEvent): void {
    if (type === 'down') this.#downAt.set(instance.service, this.#now())
  }

  /** Called when events may have been missed, so that absences are known only from now on. */
  restart(): void {
    this.#watchedSince = this.#now()
  }

  /** Implements `Directory.msUntilFailFast`. The built-in services rely on their own retries. */
  msUntilFailFast(service: string, afterMs: number = Number.POSITIVE_INFINITY): number {
    if (this.#services.countInstances(service) > 0 || isBuiltIn(service)) return Number.POSITIVE_INFINITY
    return Math.max(this.#watchedSince, this.#downAt.get(service) ?? 0) + afterMs - this.#now()
  }
}
