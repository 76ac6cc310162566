/**
 * Derives the name of a process from the name of its node, so that replicas get the same name. It removes the parts that
 * are generated: numbers, process IDs, the hashes in pod and container names, and the random suffix of a default name.
 */

/** The suffix of a default node name. About one in seven has no digit, and then looks like a word. */
const RANDOM_SUFFIX = /-[a-z\d]{6}$/
const NUMBERED_WORD = /^([a-z]{3,})\d{1,4}$/i
/** Kubernetes generates names without vowels. */
const POD_HASH = /^([bcdfghjklmnpqrstvwxz\d]{5}|[bcdfghjklmnpqrstvwxz\d]{8,10})$/
const HEX_ID = /^(?=.*\d)[a-f\d]{4,}$/i

/** Returns the name of the process of each node. The name is empty if the whole node name is generated. */
export function processNames(nodes: readonly string[]): Map<string, string> {
  const withoutSuffix = (node: string): string => stemOf(node.replace(RANDOM_SUFFIX, ''))
  const hasRandomSuffix = (node: string): boolean => /\d/.test(RANDOM_SUFFIX.exec(node)?.[0] ?? '')
  const suffixed = new Set(nodes.filter(hasRandomSuffix).map(withoutSuffix))
  return new Map(nodes.map((node) => [node, suffixed.has(withoutSuffix(node)) ? withoutSuffix(node) : stemOf(node)]))
}

function stemOf(name: string): string {
  // Each part starts with its separator.
  const parts = name.split(/(?=[-._:@#/])/).filter((part, index) => {
    const word = part.replace(/^[-._:@#/]/, '')
    return !(/^\d*$/.test(word) || HEX_ID.test(word) || (index > 0 && POD_HASH.test(word)))
  })
  const withoutNumber = (part: string, index: number): string => {
    const endsHostName = parts[index + 1]?.startsWith('.') ?? true
    const separator = /^[-._:@#/]?/.exec(part)?.[0] ?? ''
    const word = part.slice(separator.length)
    return (index === 0 ? '' : separator) + (endsHostName ? word.replace(NUMBERED_WORD, '$1') : word)
  }
  return parts.map(withoutNumber).join('')
}
