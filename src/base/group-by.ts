/** Splits items into groups with equal keys. */

type Group<Item> = [Item, ...Item[]]

/** Returns the groups in the order in which their keys first appear. Each group keeps the order of its items. */
export function splitBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Group<Item>[] {
  return [...Map.groupBy(items, (item) => keyOf(item)).values()] as Group<Item>[]
}
