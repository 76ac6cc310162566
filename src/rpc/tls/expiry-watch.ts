/**
 * Emits a `fault` ahead of the expiry of a certificate or revocation list. Without a valid certificate no new
 * connection can be opened, so calls start failing as the existing connections close.
 */

import type { Clock, Timer } from '../../base/clock.ts'
import type { ShoalError } from '../../base/errors.ts'
import { createFault } from '../../base/faults.ts'
import type { TlsValidity } from './certificates.ts'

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
/**
 * A listener may call `setTls` without renewing anything. The warning is then repeated after this share of the time
 * between the last warning and the expiry, so that the listener gets further tries without a busy loop.
 */
const REMINDER = { share: 1 / 10, msMin: 1_000 }
/** A short-lived CA gets later warnings, because SPIRE signs with a CA until the last sixth of its lifetime. */
const SHORT_LIVED_CA = { lifetimeMs: 8 * DAY_MS, warningFraction: 1 / 10 }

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

function warningTimeOf(part: keyof TlsValidity, period: TlsValidity['cert']): number {
  const lifetimeMs = period.to - period.from
  const isShortLivedCa = part === 'ca' && lifetimeMs < SHORT_LIVED_CA.lifetimeMs
  return isShortLivedCa ? period.to - lifetimeMs * SHORT_LIVED_CA.warningFraction : noticeOf(period)
}

export class ExpiryWatch {
  readonly #options: ExpiryWatchOptions
  readonly #warnedAt = new Map<keyof TlsValidity, number>()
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
    const due: Expiring[] = []
    let waitMs = REPEAT_MS
    for (const part of PARTS) {
      const period = given[part]
      if (period === undefined) continue
      const dueAt = Math.max(warningTimeOf(part, period), this.#reminderTime(part, period.to))
      if (now >= dueAt) {
        this.#warnedAt.set(part, now)
        due.push({ part, endsAt: period.to })
      }
      for (const at of [dueAt, period.to]) if (at > now) waitMs = Math.min(waitMs, at - now)
    }
    this.#timer = clock.setTimeout(() => this.start(), Math.ceil(waitMs))
    this.#timer.unref()
    // The warnings come last, because a listener may call `setTls`, which runs this method again.
    for (const { part, endsAt } of due) this.#warn(part, endsAt, now >= endsAt)
  }

  expiring(): Expiring[] {
    const { clock, validity } = this.#options
    return PARTS.flatMap((part) => {
      const period = validity()[part]
      return period !== undefined && clock.wallMs() >= warningTimeOf(part, period) ? [{ part, endsAt: period.to }] : []
    })
  }

  close(): void {
    this.#options.clock.clearTimer(this.#timer)
  }

  /** The earliest time for another warning about this part. */
  #reminderTime(part: keyof TlsValidity, endsAt: number): number {
    const warnedAt = this.#warnedAt.get(part)
    if (warnedAt === undefined) return 0
    return warnedAt + Math.min(REPEAT_MS, Math.max(REMINDER.msMin, Math.abs(endsAt - warnedAt) * REMINDER.share))
  }

  #warn(part: keyof typeof MESSAGE_PARTS, endsAt: number, isExpired: boolean): void {
    const [what, consequence] = MESSAGE_PARTS[part]
    const when = `${isExpired ? 'expired' : 'expires'} on ${new Date(endsAt).toISOString()}`
    const fix =
      part === 'ca'
        ? 'renew it and pass it to setTls'
        : `renew it in SHOAL_TLS_${part.toUpperCase()}_FILE or with setTls`
    const message = `${what} of rpc.tls (${part}) ${when}: ${fix}, because ${consequence}`
    this.#options.onFault(createFault('TLS_EXPIRES', part, message))
  }
}
