/**
 * Validates event names and subscription patterns. A name consists of dot-separated segments, such as `order.placed`.
 * In a pattern, `*` matches one segment and `**` matches one or more.
 */
import { describe, nameProblem } from '../base/names.ts'

/** Matches nearly all names that are in use, and only valid ones. It saves splitting the name of each event. */
const PLAIN_NAME = /^[\w-]+(?:\.[\w-]+)*$/

/** Returns why the event name is invalid, as the end of a sentence, or `undefined` if it is valid. */
export function eventNameProblem(name: unknown): string | undefined {
  if (nameProblem(name) === undefined && PLAIN_NAME.test(name as string)) return undefined
  const problem = patternProblem(name)
  if (problem !== undefined || !(name as string).includes('*')) return problem
  return `must name one event, got ${describe(name)}; only subscribers can use *`
}

/**
 * Returns why the pattern is invalid, or `undefined` if it is valid. Only one `**` is allowed, so that no pattern
 * announced by another node can make matching expensive.
 */
export function patternProblem(pattern: unknown): string | undefined {
  const problem = nameProblem(pattern)
  if (problem !== undefined || PLAIN_NAME.test(pattern as string)) return problem
  const segments = (pattern as string).split('.')
  const got = `got ${describe(pattern)}`
  if (segments.includes('')) return `must have a word on each side of a dot, ${got}`
  if (segments.includes('>')) return `must use the wildcard ** instead of >, ${got}`
  if (segments.some((segment) => segment.includes('*') && segment !== '*' && segment !== '**'))
    return `can use * and ** only as whole segments, such as 'order.*', ${got}`
  return segments.indexOf('**') === segments.lastIndexOf('**') ? undefined : `can use ** only once, ${got}`
}
