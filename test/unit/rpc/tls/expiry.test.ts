/** Tests when a node warns about the expiry of the parts of `rpc.tls`, on a manual clock. */
import { expect, it } from 'vitest'
import type { Clock, Timer } from '../../../../src/base/clock.ts'
import type { TlsValidity } from '../../../../src/rpc/tls/certificates.ts'
import { ExpiryWatch } from '../../../../src/rpc/tls/expiry-watch.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const TIMER: Timer = { ref: () => TIMER, unref: () => TIMER }

/** Runs the watch until `endMs`, and returns the hour and the subject of each warning. */
function reports(validity: TlsValidity, endMs: number, listener?: (watch: ExpiryWatch) => void): string[] {
  let now = 0
  let next: { readonly at: number; readonly run: () => void } | undefined
  const warnings: string[] = []
  const clock = {
    wallMs: () => now,
    setTimeout: (run: () => void, ms: number) => {
      expect(ms).toBeGreaterThan(0)
      next = { at: now + ms, run }
      return TIMER
    },
    clearTimer: () => {
      next = undefined
    },
  } as unknown as Clock
  const onFault = (fault: Error): void => {
    warnings.push(`${now / HOUR_MS} ${/\((\w+)\) (\S+)/.exec(fault.message)?.slice(1).join(' ')}`)
    listener?.(watch)
  }
  const watch = new ExpiryWatch({ clock, validity: () => validity, onFault })
  watch.start()
  while (next !== undefined && next.at <= endMs) {
    now = next.at
    next.run()
  }
  watch.close()
  expect(next).toBeUndefined()
  return warnings
}

const LONG = { from: 0, to: 3_650 * DAY_MS }

it('warns daily from two weeks before a one-year certificate expires, and afterwards', () => {
  const warnings = reports({ cert: { from: 0, to: 365 * DAY_MS }, ca: LONG, crl: undefined }, 366 * DAY_MS)
  const daily = Array.from({ length: 14 }, (_, day) => `${(351 + day) * 24} cert expires`)
  expect(warnings).toEqual([...daily, `${365 * 24} cert expired`, `${366 * 24} cert expired`])
})

it('warns about a short-lived certificate or list in the last fifth of its lifetime, and when it expires', () => {
  const warnings = reports(
    { cert: { from: 0, to: 10 * HOUR_MS }, ca: LONG, crl: { from: 0, to: 5 * HOUR_MS } },
    11 * HOUR_MS,
  )
  expect(warnings).toEqual([
    '4 crl expires',
    '5 crl expired',
    '8 cert expires',
    '8 crl expired',
    '10 cert expired',
    '10 crl expired',
  ])
})

it('never warns about a revocation list without a next update time', () => {
  const crl = { from: 0, to: Number.POSITIVE_INFINITY }
  expect(reports({ cert: LONG, ca: undefined, crl }, 30 * DAY_MS)).toEqual([])
})

it('warns about a one-day CA only after the time of its routine renewal', () => {
  expect(reports({ cert: LONG, ca: { from: 0, to: DAY_MS }, crl: undefined }, 23 * HOUR_MS)).toEqual([
    '21.6 ca expires',
  ])
})

it('repeats a warning after a tenth of the remaining time if a listener reloads the same certificate', () => {
  const validity = { cert: { from: 0, to: 50 * HOUR_MS }, ca: LONG, crl: undefined }
  const warnings = reports(validity, 42 * HOUR_MS, (watch) => watch.start())
  expect(warnings).toEqual(['40 cert expires', '41 cert expires', '41.9 cert expires'])
})

it('does not loop if a listener loads another certificate that also expires soon', () => {
  const cert = { from: 0, to: 50 * HOUR_MS }
  const warnings = reports({ cert, ca: LONG, crl: undefined }, 40 * HOUR_MS, (watch) => {
    cert.from -= 10_000
    cert.to += 1_000
    watch.start()
  })
  expect(warnings).toEqual(['40 cert expires'])
})
