/**
 * Reads settings from environment variables, and tolerates what tools add to them. `docker --env-file` keeps quotes,
 * secrets often end with a newline, and lists may have one item per line.
 */

export type Environment = Readonly<Record<string, string | undefined>>

/** Returns the variable's value without surrounding whitespace and without one pair of surrounding quotes. */
export function settingFrom(env: Environment, name: string): string | undefined {
  const text = env[name]?.trim()
  return text === undefined ? undefined : (/^(["'])(.*)\1$/s.exec(text)?.[2]?.trim() ?? text)
}

export function listFrom(env: Environment, name: string): string[] | undefined {
  const text = env[name]
  return text === undefined ? undefined : itemsOf(text)
}

/**
 * Splits a list at commas, whitespace and quotes. No item can contain a quote, so quotes may surround each item or the
 * whole list.
 */
export function itemsOf(text: string): string[] {
  return text.split(/[\s,'"]+/).filter((item) => item !== '')
}

/** Treats an empty list as a setting that is not set. */
export function nonEmpty(items: string[] | undefined): string[] | undefined {
  return items?.length === 0 ? undefined : items
}
