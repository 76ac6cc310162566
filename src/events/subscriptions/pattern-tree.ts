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

  add(entry: Entry): void {
    let branch = this.#root
    for (const segment of entry.pattern.split('.')) {
      const next = branch.children.get(segment) ?? newBranch()
      branch.children.set(segment, next)
      branch = next
    }
    branch.entries.add(entry)
  }

  remove(entry: Entry): void {
    remove(this.#root, entry.pattern.split('.'), entry)
  }

  /** Returns the entries whose pattern matches the event, by group. */
  find(event: string): Map<string, Entry[]> {
    const found = new Map<string, Entry[]>()
    search(this.#root, event.split('.'), (entry) => {
      const entries = found.get(entry.group)
      if (entries === undefined) found.set(entry.group, [entry])
      else entries.push(entry)
    })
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
