/** Parses and validates seeds, and keeps and explains the results of joins. Name resolution is in `seed-lookup.ts`. */

import { addressProblem, type HostPort, hostProblem, tryParseHostPort } from '../../base/address.ts'
import { invalidOption } from '../../base/errors.ts'
import { clip } from '../../base/names.ts'
import { splitPortRange } from '../../base/port-range.ts'
import type { JoinResult } from '../core/effects.ts'
import { JOIN_TIMEOUT_MS } from '../core/swim-contract.ts'
import { KUBERNETES_PREFIX, type PodQuery, parseKubernetesSeed } from './kubernetes-seed.ts'

/**
 * Returns seed addresses. It is called on every join attempt while the node is alone, and once per `seedInterval` while
 * the cluster is healthy. If it fails or is slow, the other seeds are not affected.
 */
export type SeedSource = () => readonly string[] | Promise<readonly string[]>

/**
 * `host:port`, `[v6]:port`, `dns://name:port`, `srv://name` or `k8s://selector`, and functions that return such strings.
 * The prefixes `dns+`, `dnssrv+` and `dnssrvnoa+` work as in Thanos, Loki and Mimir.
 */
export type Seeds = SeedSource | readonly (string | SeedSource)[]

/** A parsed seed. The host of an address is an IP literal or a DNS name. */
export type Seed =
  | { readonly kind: 'address'; readonly to: HostPort; readonly isPortOmitted?: true }
  /** A `port` replaces the ports in the SRV records. */
  | { readonly kind: 'srv'; readonly name: string; readonly port?: number }
  | { readonly kind: 'kubernetes'; readonly query: PodQuery; readonly port: number; readonly isPortOmitted?: true }

interface InvalidSeed {
  readonly kind: 'none'
  /** The rest of a sentence that begins with the seed. */
  readonly problem: string
}

/** The result of a seed that led back to this node only, such as a load balancer's address. */
export const NO_OTHER_NODE = 'answered, but no other node is alive there'

/** Besides shoal's own prefixes, these are the spellings of gRPC (`dns:///`), Docker (`tcp://`) and Thanos (`dns+`). */
const ADDRESS_PREFIX = /^(?:dns:\/\/\/?|tcp:\/\/|dns\+)/i
/** `dnssrvnoa+` leaves the lookup of each target to the moment of connecting, which follows at once in a join. */
const SRV_PREFIX = /^(?:srv:\/\/|dnssrv\+|dnssrvnoa\+)/i
const FORMS =
  'must be host:port, [v6]:port, dns://name:port, dns+name:port, srv://name, dnssrv+name, dnssrvnoa+name or k8s://label=value, with a port from 1 to 65535'
const NO_KNOWN_FORM: InvalidSeed = { kind: 'none', problem: FORMS }
/** Longer texts cannot be seeds: a full host name has at most 253 characters. */
const TEXT_MAX = 512
const SHOWN_MAX = 128
/** Unresponsive seeds are reported only after this time, because they may still be starting, or DNS may be stale. */
const UNRESPONSIVE_GRACE_MS = 5_000
/** The number of results that are kept, and the number that one message lists. */
const KEPT_MAX = 64
const EXPLAINED_MAX = 8

/** Parses a seed, or returns its problem. Whitespace is trimmed, because it remains when a list is split at commas. */
export function parseSeed(given: string, defaultPort: number): Seed | InvalidSeed {
  const text = given.trim()
  if (text.length > TEXT_MAX) return NO_KNOWN_FORM
  const problem = addressProblem(text)
  if (problem !== undefined) return invalidSeed(problem)
  if (text.toLowerCase().startsWith(KUBERNETES_PREFIX))
    return parsePods(text.slice(KUBERNETES_PREFIX.length), defaultPort)
  const prefix = (SRV_PREFIX.exec(text) ?? ADDRESS_PREFIX.exec(text))?.[0] ?? ''
  const rest = text.slice(prefix.length, prefix.includes('/') && text.endsWith('/') ? -1 : undefined)
  const to = tryParseHostPort(rest, defaultPort)
  if (to === undefined || to.port === 0) return NO_KNOWN_FORM
  const badHost = hostProblem(to.host)
  if (badHost !== undefined) return invalidSeed(badHost)
  const hasPort = tryParseHostPort(rest) !== undefined
  if (!SRV_PREFIX.test(prefix)) return hasPort ? { kind: 'address', to } : { kind: 'address', to, isPortOmitted: true }
  if (!hasPort) return { kind: 'srv', name: to.host }
  if (prefix.endsWith('+')) return { kind: 'srv', name: to.host, port: to.port }
  return invalidSeed('has a port, although srv:// takes the ports from the SRV records')
}

function parsePods(text: string, defaultPort: number): Seed | InvalidSeed {
  const parsed = parseKubernetesSeed(text)
  if (typeof parsed === 'string') return invalidSeed(parsed)
  const { query, port } = parsed
  if (port === undefined) return { kind: 'kubernetes', query, port: defaultPort, isPortOmitted: true }
  return port >= 1 && port <= 65_535 ? { kind: 'kubernetes', query, port } : NO_KNOWN_FORM
}

function invalidSeed(cause: string): InvalidSeed {
  return { kind: 'none', problem: `${cause}. A seed ${FORMS}` }
}

/**
 * Returns the seeds as a list. Throws INVALID_OPTION if a seed has the wrong type, or if no seed is usable. An invalid
 * seed beside a usable one stays in the list, so that the results of a join report its problem.
 */
export function checkSeeds(seeds: Seeds, defaultPort: number): readonly (string | SeedSource)[] {
  const list = typeof seeds === 'function' ? [seeds] : seeds
  if (!Array.isArray(list))
    throw invalidOption(`seeds must be an array of strings or a function that returns one, got ${typeof seeds}`)
  for (const seed of list as readonly unknown[]) {
    if (typeof seed !== 'string' && typeof seed !== 'function')
      throw invalidOption(`a seed must be a string or a function, got ${typeof seed}`)
  }
  const problems = seedProblems(list, defaultPort)
  if (problems[0] !== undefined && problems.length === list.length) throw invalidOption(problems[0])
  return list
}

/** Returns a message for each seed that can never be an address. */
export function seedProblems(seeds: readonly (string | SeedSource)[], defaultPort: number): readonly string[] {
  return seeds.flatMap((seed) => {
    if (typeof seed === 'function') return []
    const { first, problem } = splitPortRange(seed.trim())
    if (problem !== undefined) return `seed '${displayName(seed)}' ${problem}`
    const parsed = parseSeed(first, defaultPort)
    return parsed.kind === 'none' ? `seed '${displayName(seed)}' ${parsed.problem}` : []
  })
}

/** Returns the name under which a seed appears in results and errors. */
export function displayName(seed: unknown): string {
  if (typeof seed === 'function') return `function ${seed.name === '' ? '(no name)' : seed.name.slice(0, SHOWN_MAX)}`
  if (typeof seed !== 'string') return `(${seed === null ? 'null' : typeof seed})`
  return clip(seed, SHOWN_MAX)
}

/**
 * Keeps the last result of each seed and decides when to report that no seed answers. A node whose seeds lead only to
 * itself is the first of its cluster and has nothing to report.
 */
export class SeedReports {
  #last: readonly JoinResult[] | undefined
  /** Since when this node has been alone although it has seeds. */
  #aloneSince: number | undefined
  /**
   * How long to wait before reporting. It is longer while a seed accepts our connections, because that seed is only
   * busy.
   */
  #gracePeriodMs: number = UNRESPONSIVE_GRACE_MS
  #isReported = false

  constructor(now: number) {
    this.#aloneSince = now
  }

  /** The results of the latest round: first the seeds, then the snapshot members. */
  get last(): readonly JoinResult[] {
    return this.#last ?? []
  }

  /** Explains why no seed led to another node. */
  explain(): string {
    if (this.#last === undefined) return 'the seeds have not answered yet'
    return this.#last.length === 0
      ? "no other seeds are configured: set the option 'seeds'"
      : explainResults(this.#last)
  }

  /** Returns how much longer this node waits for its unresponsive seeds to start, or 0 if it is not waiting. */
  graceMs(now: number): number {
    return this.#aloneSince === undefined ? 0 : Math.max(0, this.#aloneSince + this.#gracePeriodMs - now)
  }

  /**
   * Records a round. Returns true when it is time to report unresponsive seeds, which happens once per period alone.
   */
  handleRound(results: readonly JoinResult[], isAlone: boolean, now: number): boolean {
    const isFromSnapshot = ({ seed }: JoinResult): boolean => seed === 'snapshot'
    const seedsFirst = [...results.filter((each) => !isFromSnapshot(each)), ...results.filter(isFromSnapshot)]
    this.#last = seedsFirst.slice(0, KEPT_MAX)
    if (!isAlone) this.#isReported = false
    this.#aloneSince = isAlone && results.some(isFailure) ? (this.#aloneSince ?? now) : undefined
    this.#gracePeriodMs = results.some(isSlow) ? JOIN_TIMEOUT_MS : UNRESPONSIVE_GRACE_MS
    if (this.#isReported || this.#aloneSince === undefined || this.graceMs(now) > 0) return false
    this.#isReported = true
    return true
  }
}

/** Returns true if the join failed although there may be another node behind the seed. */
export function isFailure({ error, reason, excluded }: JoinResult): boolean {
  return excluded === true || (error !== undefined && reason !== 'no-other-node')
}

/** Returns true if the seed accepted the connection but did not reply. */
function isSlow({ reason }: JoinResult): boolean {
  return reason === 'no-reply'
}

/** Returns the addresses of the seeds whose join failed, except for the seeds that are merely slow. */
export function absentSeeds(results: readonly JoinResult[]): readonly HostPort[] {
  const absent = results.filter((each) => each.seed !== 'snapshot' && each.error !== undefined && !isSlow(each))
  return absent.flatMap(({ address }) => tryParseHostPort(address) ?? [])
}

/**
 * A seed with a port range or without a port is tried on several ports. If its host has answered on one of them, the
 * others are no failures, and their results are left out.
 */
export function withoutUnusedPorts(results: readonly JoinResult[]): readonly JoinResult[] {
  const keyOf = ({ seed, address }: JoinResult): string => `${seed} ${address.slice(0, address.lastIndexOf(':'))}`
  const answered = new Set(results.filter(({ error }) => error === undefined).map(keyOf))
  return results.filter(
    (result) =>
      result.error === undefined ||
      result.seed === 'snapshot' ||
      !answered.has(keyOf(result)) ||
      !hasSeveralPorts(result.seed),
  )
}

function hasSeveralPorts(seed: string): boolean {
  return splitPortRange(seed.trim()).range.lastPort !== undefined || 'isPortOmitted' in parseSeed(seed, 1)
}

/** Formats the results as one message of limited length. */
export function explainResults(results: readonly JoinResult[]): string {
  const reasons = results.slice(0, EXPLAINED_MAX).map(({ seed, address, error = 'answered' }) => {
    return `${address === '' || address === seed ? seed : `${seed} (${address})`}: ${error}`
  })
  return results.length > EXPLAINED_MAX ? `${reasons.join('; ')}; …` : reasons.join('; ')
}
