/**
 * Reads settings from environment variables, and tolerates what tools add to them. `docker --env-file` keeps quotes,
 * secrets often end with a newline, and lists may have one item per line.
 */
import { invalidOption } from '../../base/errors.ts'
import { describe } from '../../base/names.ts'
import { splitSeeds } from '../../membership/seeds/seed-list.ts'

export type Environment = Readonly<Record<string, string | undefined>>

/** Returns the variable's value without surrounding whitespace and without one pair of surrounding quotes. */
export function settingFrom(env: Environment, name: string): string | undefined {
  const text = env[name]?.trim()
  return text === undefined ? undefined : (/^(["'])(.*)\1$/s.exec(text)?.[2]?.trim() ?? text)
}

/** An empty variable counts as unset, because templates and Compose's `${NAME}` produce empty variables. */
export function optionalText(env: Environment, name: string): string | undefined {
  return settingFrom(env, name) || undefined
}

/** Reads a boolean variable. Throws INVALID_OPTION for any other text. */
export function flagFrom(env: Environment, name: string): boolean | undefined {
  const text = optionalText(env, name)
  if (text === undefined) return undefined
  if (/^(true|1|yes|on)$/i.test(text)) return true
  if (/^(false|0|no|off)$/i.test(text)) return false
  throw invalidOption(`${name} must be true or false, got ${describe(text)}`)
}

/** Every list accepts the forms of `SHOAL_SEEDS`, such as JSON, YAML and trailing comments. */
export function listFrom(env: Environment, name: string): string[] | undefined {
  const text = env[name]
  if (text === undefined) return undefined
  // Such a list would otherwise have an item that never matches, as in a list of services that is never ready.
  if (/\\["'\r\n]/.test(text))
    throw invalidOption(`${name} has a backslash before a quote or a line break: remove the backslash`)
  return splitSeeds(text)
}

/** Treats an empty list as a setting that is not set. */
export function nonEmpty(items: string[] | undefined): string[] | undefined {
  return items?.length === 0 ? undefined : items
}
