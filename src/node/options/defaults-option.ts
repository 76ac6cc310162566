/**
 * Reads the option `defaults`, which decides how all other options are read. With `readsAllOptions`, each entry point
 * copies its options into a plain object first, so that later code cannot lose an inherited or hidden option.
 */
import { behaviorsOf, DEFAULTS, type Defaults } from '../../base/defaults.js'
import { invalidOption, isShoalError, ShoalError, tryOrUndefined } from '../../base/errors.js'
import { messageOf } from '../../base/names.js'
import { mustBe, ownOnly, type Rule, type RuleTable } from '../../base/options.js'

type Values = Record<string, unknown>

/** The options that can be methods. Other functions, such as a logger class with static methods, are not bound. */
const METHODS = ['seeds', 'authorize', 'admitMember', 'admitMerge']
const KNOWN = Object.keys(DEFAULTS)

export const defaultsRule: Rule = ownOnly(
  mustBe(
    `a string that this release of shoal knows ('${KNOWN.join("', '")}')`,
    isKnown,
    `'${KNOWN.at(-1)}' is the newest set of defaults`,
  ),
)

function isKnown(value: unknown): value is Defaults {
  return KNOWN.includes(value as string)
}

/**
 * Returns the option `defaults` if it names a known set. Any other own value fails `defaultsRule`. Any other inherited
 * or hidden value belongs to the application, and so does a getter that throws.
 */
export function defaultsOf(given: object): Defaults | undefined {
  const value = tryOrUndefined(() => (given as Values)['defaults'])
  return isKnown(value) ? value : undefined
}

/**
 * Calls `start` with the options that apply. `fallback` is used if the options do not set `defaults`. If the start
 * fails, the error names the inherited and hidden options, because the user may not know that they apply.
 */
export async function startWithOptions<Options extends object, Started>(
  given: Options,
  rules: RuleTable,
  start: (options: Options) => Promise<Started>,
  fallback?: Defaults,
): Promise<Started> {
  const defaults = defaultsOf(given) ?? fallback
  if (!behaviorsOf(defaults).readsAllOptions || !isObject(given)) return start(given)
  const hidden: string[] = []
  const { defaults: _, ...otherRules } = rules
  const options = copyAll(given, otherRules, '', hidden)
  if (options['defaults'] === undefined) options['defaults'] = defaults
  return start(options as Options).catch((error: unknown) => {
    if (hidden.length === 0 || !(isShoalError(error, 'INVALID_OPTION') || isShoalError(error, 'JOIN_FAILED')))
      throw error
    throw new ShoalError(error.code, `${error.message}. ${hiddenNote(hidden)}`)
  })
}

/** Copies the own properties and all known options. Adds the options that a spread would lose to `hidden`. */
function copyAll(given: Values, rules: RuleTable, path: string, hidden: string[]): Values {
  const copy = { ...given }
  for (const [name, { fields }] of Object.entries(rules)) {
    const value = Object.hasOwn(copy, name) ? undefined : readHidden(given, name, path)
    if (value !== undefined && value !== null) {
      copy[name] = typeof value === 'function' && METHODS.includes(name) ? value.bind(given) : value
      hidden.push(path + name)
    }
    if (fields !== undefined && isObject(copy[name]))
      copy[name] = copyAll(copy[name], fields, `${path}${name}.`, hidden)
  }
  return copy
}

function readHidden(given: Values, name: string, path: string): unknown {
  try {
    return given[name]
  } catch (error) {
    throw invalidOption(`a getter threw: ${messageOf(error, 'no message')}. ${hiddenNote([path + name])}`)
  }
}

function hiddenNote(names: readonly string[]): string {
  return `With 'defaults', inherited and non-enumerable options apply too: ${names.join(', ')}. Rename those that are not meant for shoal`
}

function isObject(value: unknown): value is Values {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
