/** Groups items by a key. Node.js 20 lacks `Map.groupBy`. */

type Group<Item> = [Item, ...Item[]]

/** Returns the groups by key, in the order in which the keys first appear. Each group keeps the order of its items. */
export function groupBy<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Group<Item>> {
  const groups = new Map<Key, Group<Item>>()
  for (const item of items) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [item])
    else group.push(item)
  }
  return groups
}

/** Returns the groups of `groupBy` as an array, without their keys. */
export function splitBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Group<Item>[] {
  return [...groupBy(items, keyOf).values()]
}
