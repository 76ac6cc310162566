/**
 * Emits a `fault` ahead of the expiry of a certificate or revocation list. Without a valid certificate no new
 * connection can be opened, so calls start failing as the existing connections close.
 */

import type { Clock, Timer } from '../../base/clock.js'
import type { ShoalError } from '../../base/errors.js'
import { createFault } from '../../base/faults.js'
import type { TlsValidity } from './certificates.js'

interface ExpiryWatchOptions {
  readonly clock: Clock
  readonly validity: () => TlsValidity
  readonly onFault: (error: ShoalError) => void
}

const DAY_MS = 86_400_000
/**
 * Warnings start this long before expiry, or in the last fifth of a short lifetime, since tools renew after two thirds.
 */
const WARNING_MS = 14 * DAY_MS
const WARNING_FRACTION = 1 / 5
/** The interval at which warnings are repeated and the wall clock is checked again. */
const REPEAT_MS = DAY_MS

const PARTS = ['cert', 'ca', 'crl'] as const
const NO_CONNECTIONS = 'this node cannot open or accept RPC connections without a valid certificate'
const MESSAGE_PARTS = {
  cert: ['the certificate', NO_CONNECTIONS],
  ca: ['a CA certificate', NO_CONNECTIONS],
  crl: ['a revocation list', 'an outdated list lacks recently revoked certificates'],
} as const

/** A part of `rpc.tls` that expires soon or has expired. */
export interface Expiring {
  readonly part: keyof TlsValidity
  /** The expiry time in ms since 1970. */
  readonly endsAt: number
}

/** The time at which warnings start for a certificate with this validity period. */
export function noticeOf({ from, to }: { readonly from: number; readonly to: number }): number {
  return to - Math.min(WARNING_MS, (to - from) * WARNING_FRACTION)
}

export class ExpiryWatch {
  readonly #options: ExpiryWatchOptions
  #timer: Timer | undefined

  constructor(options: ExpiryWatchOptions) {
    this.#options = options
  }

  /** Checks now and schedules the next check. Must be called at startup and whenever the certificates change. */
  start(): void {
    const { clock, validity } = this.#options
    this.close()
    const now = clock.wallMs()
    const given = validity()
    let waitMs = REPEAT_MS
    for (const part of PARTS) {
      const period = given[part]
      if (period === undefined) continue
      const warnAt = noticeOf(period)
      if (now >= warnAt) this.#warn(part, period.to, now >= period.to)
      for (const at of [warnAt, period.to]) if (at > now) waitMs = Math.min(waitMs, at - now)
    }
    this.#timer = clock.setTimeout(() => this.start(), Math.ceil(waitMs))
    this.#timer.unref()
  }

  expiring(): Expiring[] {
    const { clock, validity } = this.#options
    return PARTS.flatMap((part) => {
      const period = validity()[part]
      return period !== undefined && clock.wallMs() >= noticeOf(period) ? [{ part, endsAt: period.to }] : []
    })
  }

  close(): void {
    this.#options.clock.clearTimer(this.#timer)
  }

  #warn(part: keyof typeof MESSAGE_PARTS, endsAt: number, isExpired: boolean): void {
    const [what, consequence] = MESSAGE_PARTS[part]
    const when = `${isExpired ? 'expired' : 'expires'} on ${new Date(endsAt).toISOString()}`
    const fix = part === 'cert' ? 'renew it in SHOAL_TLS_CERT_FILE or with setTls' : 'renew it and pass it to setTls'
    const message = `${what} of rpc.tls (${part}) ${when}: ${fix}, because ${consequence}`
    this.#options.onFault(createFault('TLS_EXPIRES', part, message))
  }
}
