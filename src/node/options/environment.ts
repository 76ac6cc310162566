/**
 * Reads settings from environment variables, and tolerates what tools add to them. `docker --env-file` keeps quotes,
 * secrets often end with a newline, and lists may have one item per line.
 */
import { splitSeeds } from '../../membership/seeds/seed-list.js'

export type Environment = Readonly<Record<string, string | undefined>>

/** Returns the variable's value without surrounding whitespace and without one pair of surrounding quotes. */
export function settingFrom(env: Environment, name: string): string | undefined {
  const text = env[name]?.trim()
  return text === undefined ? undefined : (/^(["'])(.*)\1$/s.exec(text)?.[2]?.trim() ?? text)
}

/** Every list accepts the forms of `SHOAL_SEEDS`, such as JSON, YAML and trailing comments. */
export function listFrom(env: Environment, name: string): string[] | undefined {
  const text = env[name]
  return text === undefined ? undefined : splitSeeds(text)
}

/** Treats an empty list as a setting that is not set. */
export function nonEmpty(items: string[] | undefined): string[] | undefined {
  return items?.length === 0 ? undefined : items
}
