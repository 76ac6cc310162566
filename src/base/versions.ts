/**
 * Compares the versions of contracts. As in npm, the first number that is not 0 marks a breaking change, so 0.1 and 0.2
 * are different major versions. An alpha, beta or release candidate lies just below its release. Other suffixes, such as
 * those of `git describe`, are ignored, and a missing number counts as 0.
 */

const NUMBERS = /^\s*v?(\d+)(?:\.(\d+))?(?:\.(\d+))?(-(?:alpha|beta|rc)(?![a-z]))?/
const VERSIONS_SHOWN = 8

interface Level {
  /** The numbers that change with a breaking change, such as `1` or `0.3`. */
  readonly major: string
  /** The number that grows with an addition. A prerelease lies halfway between two numbers. */
  readonly minor: number
}

function levelOf(version: string): Level | undefined {
  const [, first, second = '0', third = '0', prerelease] = NUMBERS.exec(version) ?? []
  if (first === undefined) return undefined
  const below = prerelease === undefined ? 0 : 0.5
  // From 1.0 on, a patch adds nothing, so its prerelease lacks nothing.
  if (first !== '0') return { major: first, minor: Number(second) - (third === '0' ? below : 0) }
  if (second === '0') return { major: `0.0.${third}`, minor: -below }
  return { major: `0.${second}`, minor: Number(third) - below }
}

/** Whether no breaking change lies between two versions. Text that is not a version matches only itself. */
export function isSameMajor(a: string, b: string): boolean {
  return (levelOf(a)?.major ?? a) === (levelOf(b)?.major ?? b)
}

/** Whether a provider of the version `provided` offers everything that a caller of the version `needed` may use. */
export function isCompatible(provided: string, needed: string): boolean {
  if (needed === '') return true // A contract without a version accepts every provider.
  return isSameMajor(provided, needed) && (levelOf(provided)?.minor ?? 0) >= (levelOf(needed)?.minor ?? 0)
}

/** Lists the distinct versions of some instances for a message. */
export function listVersions(versions: readonly string[]): string {
  const distinct = [...new Set(versions)].sort().map((version) => version || 'no version')
  return distinct.slice(0, VERSIONS_SHOWN).join(', ') + (distinct.length > VERSIONS_SHOWN ? ' and others' : '')
}

/** Explains why `versions: 'compatible'` excludes the instances that have the versions `running`. */
export function incompatibilityOf(service: string, needed: string, running: readonly string[]): string {
  return (
    `the contract of '${service}' has version ${needed}, so versions: 'compatible' excludes the instances with ` +
    `${listVersions(running)}; deploy a compatible provider, or give the caller the contract that the providers have`
  )
}
