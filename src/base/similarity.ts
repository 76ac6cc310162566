/** Compares names, so that a message can suggest the name that was probably meant. */

/** The share of characters that belong to the longest common subsequence, from 0 to 1. */
export function similarity(a: string, b: string): number {
  let previous: number[] = []
  for (const letter of a) {
    const row = [0]
    for (let at = 0; at < b.length; at++)
      row.push(letter === b[at] ? (previous[at] ?? 0) + 1 : Math.max(row[at] ?? 0, previous[at + 1] ?? 0))
    previous = row
  }
  return (2 * (previous.at(-1) ?? 0)) / (a.length + b.length)
}

/** Returns the most similar name, or undefined if no name is similar enough to be a likely misspelling. */
export function nearestName(typed: string, names: readonly string[]): string | undefined {
  const score = (name: string): number => similarity(typed.toLowerCase(), name.toLowerCase())
  return names.filter((name) => score(name) > 0.6).sort((a, b) => score(b) - score(a))[0]
}
