/**
 * A trie of subscription patterns with one level per segment, which finds the subscriptions that match an event name.
 * It indexes both the local subscribers and the subscriptions that other nodes announce.
 */

/** The group name of ungrouped subscribers. Each of them receives every matching event. */
export const NO_GROUP = ''

export interface PatternEntry {
  readonly pattern: string
  /** The consumer group, in which only one member receives each event, or `NO_GROUP`. */
  readonly group: string
}

interface Branch<Entry> {
  readonly children: Map<string, Branch<Entry>>
  readonly entries: Set<Entry>
}

export class PatternTree<Entry extends PatternEntry> {
  readonly #root: Branch<Entry> = newBranch()
  /** The patterns without wildcards. They need no trie, which is slower and takes several times the memory. */
  readonly #exact = new Map<string, Set<Entry>>()

  add(entry: Entry): void {
    if (!entry.pattern.includes('*')) {
      this.#exact.getOrInsert(entry.pattern, new Set()).add(entry)
      return
    }
    let branch = this.#root
    for (const segment of entry.pattern.split('.')) branch = branch.children.getOrInsertComputed(segment, newBranch)
    branch.entries.add(entry)
  }

  remove(entry: Entry): void {
    const exact = this.#exact.get(entry.pattern)
    if (exact === undefined) remove(this.#root, entry.pattern.split('.'), entry)
    else if (exact.delete(entry) && exact.size === 0) this.#exact.delete(entry.pattern)
  }

  /** Returns the entries whose pattern matches the event, by group. */
  find(event: string): Map<string, Entry[]> {
    const found = new Map<string, Entry[]>()
    const add = (entry: Entry): void => {
      const entries = found.get(entry.group)
      if (entries === undefined) found.set(entry.group, [entry])
      else entries.push(entry)
    }
    this.#exact.get(event)?.forEach(add)
    if (this.#root.children.size > 0) search(this.#root, event.split('.'), add)
    return found
  }
}

function newBranch<Entry>(): Branch<Entry> {
  return { children: new Map(), entries: new Set() }
}

/** Removes the entry and prunes the branches that become empty. */
function remove<Entry>(branch: Branch<Entry>, [segment, ...rest]: readonly string[], entry: Entry): void {
  if (segment === undefined) {
    branch.entries.delete(entry)
    return
  }
  const next = branch.children.get(segment)
  if (next === undefined) return
  remove(next, rest, entry)
  if (next.entries.size === 0 && next.children.size === 0) branch.children.delete(segment)
}

function search<Entry>(
  branch: Branch<Entry>,
  segments: readonly string[],
  found: (entry: Entry) => void,
  at = 0,
): void {
  const segment = segments[at]
  if (segment === undefined) {
    branch.entries.forEach(found)
    return
  }
  for (const key of [segment, '*']) {
    const next = branch.children.get(key)
    if (next !== undefined) search(next, segments, found, at + 1)
  }
  const multiWildcard = branch.children.get('**')
  if (multiWildcard === undefined) return
  for (let end = at + 1; end <= segments.length; end++) search(multiWildcard, segments, found, end)
}
