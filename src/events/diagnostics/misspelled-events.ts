/**
 * Warns when an event has no subscriber, but a subscription has almost the same name. An event without subscribers is
 * normal, so only differences that rarely distinguish two real names count as a misspelling.
 */
import type { SubscriptionIndex } from '../subscriptions/subscription-index.js'

/** The work is limited for each interval, because a program may publish many events that have no subscriber. */
const INTERVAL_MS = 10_000
const NAMES_PER_INTERVAL_MAX = 100
const COMPARISONS_PER_INTERVAL_MAX = 5_000
const WARNINGS_MAX = 10
/** Among shorter words, one letter often changes the meaning, as in `sent` and `spent`. */
const MISSPELLED_LETTERS_MIN = 6

export class MisspelledEvents {
  readonly #index: Pick<SubscriptionIndex, 'subscriptions'>
  readonly #now: () => number
  readonly #warned = new Set<string>()
  /** The names that were checked in this interval. They are checked again later, because subscriptions change. */
  readonly #checked = new Set<string>()
  #comparisons = 0
  #intervalEndsAt = Number.NEGATIVE_INFINITY

  /** `now` returns monotonic time in ms. */
  constructor(index: Pick<SubscriptionIndex, 'subscriptions'>, now: () => number) {
    this.#index = index
    this.#now = now
  }

  /** Called for an event that matches no subscription. Emits at most one process warning for each name. */
  handleUnmatched(event: string): void {
    if (this.#warned.size >= WARNINGS_MAX || this.#warned.has(event) || !this.#tryBeginCheck(event)) return
    for (const { pattern, node } of this.#index.subscriptions()) {
      if (++this.#comparisons > COMPARISONS_PER_INTERVAL_MAX) return
      if (!isNearMatch(event, pattern)) continue
      this.#warned.add(event)
      process.emitWarning(
        `the event ${quoted(event)} has no subscriber, but node ${quoted(node)} subscribes to ${quoted(pattern)}. ` +
          'If they mean the same event, use one spelling in publish() and subscribe(). This warning appears only once ' +
          'for this event name',
        { code: 'SHOAL_MISSPELLED_EVENT' },
      )
      return
    }
  }

  #tryBeginCheck(event: string): boolean {
    const now = this.#now()
    if (now >= this.#intervalEndsAt) {
      this.#intervalEndsAt = now + INTERVAL_MS
      this.#checked.clear()
      this.#comparisons = 0
    }
    if (this.#checked.size >= NAMES_PER_INTERVAL_MAX || this.#checked.has(event)) return false
    this.#checked.add(event)
    return true
  }
}

/** Names from the network must not break the line or control the terminal. */
function quoted(name: string): string {
  return `'${name.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, '?')}'`
}

/** Whether the pattern would match the event, apart from case, separators, plurals and typing errors. */
export function isNearMatch(event: string, pattern: string): boolean {
  if (withoutSeparators(event) === withoutSeparators(pattern)) return true
  const segments = event.split('.')
  const wanted = pattern.split('.')
  const many = wanted.indexOf('**')
  if (many !== -1 && segments.length >= wanted.length) segments.splice(many, segments.length - wanted.length)
  return (
    segments.length === wanted.length &&
    wanted.every((word, at) => word === '*' || word === '**' || isSameWord(word, segments[at] ?? ''))
  )
}

/** A separator before a digit stays, because `1.23` and `12.3` are different IDs. */
function withoutSeparators(name: string): string {
  return name.toLowerCase().replace(/[._:/-](?!\d)/g, '')
}

/**
 * Accepts a plural, and a missing letter or two swapped letters inside a word. Other small differences are common among
 * real names: `packed` and `picked`, `locked` and `blocked`, `create` and `created`, `v1` and `v2`.
 */
function isSameWord(first: string, second: string): boolean {
  const [a, b] = [withoutSeparators(first), withoutSeparators(second)]
  if (a === b) return true
  const [short, long] = a.length <= b.length ? [a, b] : [b, a]
  if (short.length < 3 || /\d/.test(a + b)) return false
  if ([`${short}s`, `${short}es`, short.replace(/y$/, 'ies')].includes(long)) return true
  let at = 0
  while (short[at] === long[at]) at++
  if (long.length < MISSPELLED_LETTERS_MIN || at === 0 || at === short.length) return false
  const [shortRest, longRest] = [short.slice(at), long.slice(at)]
  return shortRest === longRest.slice(1) || shortRest === longRest.charAt(1) + longRest.charAt(0) + longRest.slice(2)
}
