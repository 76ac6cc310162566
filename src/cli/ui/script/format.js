/**
 * Formats numbers and names for the page.
 *
 * @import { Gauge } from '../page-view.ts'
 */

/** @type {readonly Gauge[]} */
export const PERCENT_GAUGES = ['failed', 'madeFailed', 'busy', 'memoryUsed']
const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const SHORT = new Intl.NumberFormat('en', { notation: 'compact' })

/** @param {number | null | undefined} value */
export function formatNumber(value) {
  if (value === null || value === undefined) return '–'
  if (value >= 1e5) return SHORT.format(value)
  if (value >= 100 || Number.isInteger(value)) return WHOLE.format(value)
  return value.toFixed(value >= 10 ? 1 : 2)
}

/** @param {Gauge} gauge @param {number | null | undefined} value */
export function formatGauge(gauge, value) {
  if (value === null || value === undefined) return '–'
  if (gauge === 'memory')
    return value < 1e9 ? `${Math.round(value / 2 ** 20)} MB` : `${(value / 2 ** 30).toFixed(1)} GB`
  if (!PERCENT_GAUGES.includes(gauge)) return formatNumber(value)
  return value > 0 && value < 1 ? '<1%' : `${Math.round(value)}%`
}

/** Keeps at most three texts, and counts the rest. @param {readonly string[]} texts */
export function firstFew(texts) {
  return texts.length <= 3 ? texts : [...texts.slice(0, 2), `and ${texts.length - 2} more`]
}

/** Rounds to few digits, because a card has little room. @param {number} value */
function formatBrief(value) {
  if (value >= 1e4) return SHORT.format(value)
  return value >= 10 ? WHOLE.format(value) : String(Number(value.toFixed(1)))
}

/** @param {number | null | undefined} ms */
export function formatTime(ms) {
  if (ms === null || ms === undefined) return '–'
  return ms < 1_000 ? `${formatBrief(ms)} ms` : `${formatBrief(ms / 1_000)} s`
}

/** Formats an age, which can be hours. @param {number | null | undefined} ms */
export function formatAge(ms) {
  if (ms === null || ms === undefined || ms < 120_000) return formatTime(ms)
  return ms < 7_200_000 ? `${Math.floor(ms / 60_000)} min` : `${Math.floor(ms / 3_600_000)} h`
}

/** @param {number | undefined} perSecond */
export function formatRate(perSecond) {
  return perSecond === undefined ? '–' : `${formatBrief(perSecond)}/s`
}

/** @param {number} count @param {string} noun */
export function formatCount(count, noun) {
  return `${formatNumber(count)} ${noun}${count === 1 ? '' : 's'}`
}
