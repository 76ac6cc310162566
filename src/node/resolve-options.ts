/**
 * Validates the options of `createNode` and fills in the missing ones. A missing option is read from the environment
 * (`SHOAL_CLUSTER`, `SHOAL_BIND`, `SHOAL_ADVERTISE`, `SHOAL_RPC_ADVERTISE`, `SHOAL_SEEDS`, `SHOAL_KEYS`, `SHOAL_ZONE`),
 * and otherwise gets its default. Whether an address can be bound is checked later, when the node starts.
 */
import { addressProblem, type HostPort, tryParseHostPort } from '../base/address.js'
import { utf8Encode } from '../base/bytes.js'
import { invalidOption } from '../base/errors.js'
import { describe, NAME_BYTES_MAX } from '../base/names.js'
import {
  callable,
  checkOptions,
  checkValue,
  fields,
  flag,
  middlewareList,
  ms,
  mustBe,
  oneOf,
  or,
  type Rule,
  type Rules,
  text,
  unchecked,
} from '../base/options.js'
import { placeholderProblem } from '../base/placeholders.js'
import { type Random, randomInt } from '../base/random.js'
import { type GossipKey, type Seeds, splitSeeds } from '../membership/index.js'
import type { Middleware, OutgoingMiddleware } from '../rpc/index.js'
import { type Environment, listFrom, settingFrom } from './environment.js'
import { loggerRule } from './logger.js'
import type { HealthNodeOptions, NodeOptions, RpcNodeOptions } from './options.js'
import { nameOf, serviceList } from './service-names.js'

export interface ResolvedOptions extends Omit<NodeOptions, 'advertise' | 'keys' | 'zone'> {
  readonly cluster: string
  readonly name: string
  readonly bind: string
  readonly advertise: string | undefined
  readonly seeds: Seeds
  readonly requireSeed: boolean
  readonly tags: Readonly<Record<string, string>>
  readonly zone: string | undefined
  readonly local: 'reference' | 'clone'
  readonly versions: 'any' | 'major'
  readonly compress: boolean
  readonly loadShedding: boolean
  readonly use: readonly Middleware[]
  readonly useOutgoing: readonly OutgoingMiddleware[]
  readonly keys: readonly GossipKey[] | undefined
  /** Where to listen for calls. */
  readonly rpcBind: HostPort
  /** The advertised RPC address. If undefined, the node advertises the host of `advertise` with the bound port. */
  readonly rpcAdvertise: string | undefined
  readonly exposeStacks: boolean
  readonly healthBind: HostPort | undefined
  /** The service names in the option `health.services`. */
  readonly healthServices: readonly string[]
  /** The option `health.metrics`. */
  readonly servesMetrics: boolean
  readonly recheckIntervalMs: number
}

export interface OptionSources {
  readonly env: Environment
  readonly hostname: string
  readonly random: Random
}

const GOSSIP_PORT = 7_946
const SEED_INTERVAL_MS_MAX = 86_400_000
const RECHECK_MS = { default: 10_000, min: 100, max: 3_600_000 } as const

const clusterName: Rule = (value, name) => {
  const fix = "set the cluster's name here or in SHOAL_CLUSTER; '' is an unlabelled cluster"
  if (typeof value !== 'string') return mustBe('a string', () => false, fix)(value, name)
  const bytes = utf8Encode(value).length
  if (bytes <= NAME_BYTES_MAX) return undefined
  return `${name} must have at most ${NAME_BYTES_MAX} bytes of UTF-8, got ${bytes}: choose a shorter name`
}

const nodeName: Rule = (value, name) => {
  if (typeof value !== 'string')
    return mustBe('a string', () => false, 'leave it out to have a name generated')(value, name)
  if (/\p{Cs}/u.test(value))
    return `${name} ${JSON.stringify(value)} has an unpaired surrogate, which UTF-8 cannot encode: remove it`
  const bytes = utf8Encode(value).length
  if (bytes >= 1 && bytes <= NAME_BYTES_MAX) return undefined
  return `${name} ${describe(value)} must have 1 to ${NAME_BYTES_MAX} bytes of UTF-8, got ${bytes}`
}

const ZONE_LENGTH_MAX = 64
const zoneLength = mustBe(
  `text of 1 to ${ZONE_LENGTH_MAX} characters`,
  (value) => typeof value === 'string' && value !== '' && value.length <= ZONE_LENGTH_MAX,
)

/** A quote at the start or the end of a value, without a matching quote. */
const STRAY_QUOTE = /^["'][^"']*$|^[^"]*"$/

const zoneName: Rule = (value, name) => {
  const wrongLength = zoneLength(value, name)
  if (wrongLength !== undefined || typeof value !== 'string') return wrongLength
  const problem = placeholderProblem(value) ?? (STRAY_QUOTE.test(value) ? 'has a stray quote' : undefined)
  if (problem === undefined) return undefined
  return `${name} ${describe(value)} ${problem}. It must be a name such as eu-west-1a; leave it out for no zone`
}

/** Tags must be strings, and their names must not begin with the reserved `_`. */
export const tagsRule: Rule = (value, name) => {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    return `${name} must be an object of strings, got ${describe(value)}`
  for (const [tag, given] of Object.entries(value)) {
    if (typeof given !== 'string') return `tag '${tag}' must be a string, got ${describe(given)}`
    if (tag.startsWith('_')) return `tag '${tag}' begins with '_', which is reserved: choose another name`
  }
  return undefined
}

/** Returns a rule that recognizes an object of the OpenTelemetry API by one of its methods. */
function fromOpenTelemetry(source: string, method: string): Rule {
  return mustBe(
    `what ${source}('shoal') of @opentelemetry/api returns`,
    (value) => typeof value === 'object' && typeof (value as Record<string, unknown> | null)?.[method] === 'function',
  )
}

/** Membership and RPC validate the options that are `unchecked` here. */
const OPTIONS: Rules<NodeOptions> = {
  cluster: unchecked, // validated below, because it may come from the environment
  name: or(null, nodeName),
  bind: or(null, text),
  advertise: or(null, text),
  seeds: or(
    null,
    mustBe(
      'an array of strings such as 10.0.0.5:7946 or dns://name:7946, or a function that returns one',
      (value) =>
        typeof value === 'function' ||
        (Array.isArray(value) && value.every((seed) => typeof seed === 'string' || typeof seed === 'function')),
    ),
  ),
  seedInterval: or(null, ms(0, SEED_INTERVAL_MS_MAX)),
  snapshot: text,
  requireSeed: or(null, flag),
  profile: unchecked,
  delegateProtocol: unchecked,
  tuning: unchecked,
  tags: tagsRule,
  zone: or(null, zoneName),
  allow: unchecked,
  compress: or(null, flag),
  admitMember: callable,
  admitMerge: callable,
  keys: unchecked,
  rpc: fields<RpcNodeOptions>({
    bind: text,
    advertise: or(null, text),
    tls: unchecked,
    codec: unchecked,
    exposeStacks: or(null, flag),
  }),
  authorize: callable,
  loadShedding: or(null, flag),
  use: middlewareList,
  useOutgoing: middlewareList,
  local: or(null, oneOf('reference', 'clone')),
  versions: or(null, oneOf('any', 'major')),
  health: fields<HealthNodeOptions>({ bind: text, services: or(null, serviceList), metrics: or(null, flag) }),
  meter: fromOpenTelemetry('metrics.getMeter', 'createHistogram'),
  tracer: fromOpenTelemetry('trace.getTracer', 'startActiveSpan'),
  logger: loggerRule,
  recheckInterval: or(null, or(0, ms(RECHECK_MS.min, RECHECK_MS.max, 'pass 0 to turn it off'))),
}

/** Throws INVALID_OPTION. */
export function resolveOptions(options: NodeOptions, { env, hostname, random }: OptionSources): ResolvedOptions {
  checkOptions('createNode', options, OPTIONS, invalidOption)
  const { rpc, health } = options
  const bind = options.bind ?? settingFrom(env, 'SHOAL_BIND') ?? `0.0.0.0:${GOSSIP_PORT}`
  const cluster = options.cluster ?? clusterFrom(settingFrom(env, 'SHOAL_CLUSTER'))
  return {
    ...options,
    cluster: checkValue('cluster', cluster, clusterName, invalidOption) as string,
    name: options.name ?? makeName(hostname, random),
    bind,
    advertise: options.advertise ?? settingFrom(env, 'SHOAL_ADVERTISE'),
    seeds: options.seeds ?? splitSeeds(env['SHOAL_SEEDS'] ?? ''),
    requireSeed: options.requireSeed ?? false,
    tags: { ...options.tags },
    zone: zoneFrom(options.zone ?? settingFrom(env, 'SHOAL_ZONE')),
    // An empty variable gives an empty list, which is rejected later, so that a mistake cannot switch encryption off.
    keys: options.keys ?? listFrom(env, 'SHOAL_KEYS'),
    local: options.local ?? 'reference',
    versions: options.versions ?? 'any',
    use: [...(options.use ?? [])],
    useOutgoing: [...(options.useOutgoing ?? [])],
    rpcBind: resolveRpcBind(rpc?.bind, bind),
    rpcAdvertise: rpc?.advertise ?? settingFrom(env, 'SHOAL_RPC_ADVERTISE'),
    healthBind: health === undefined ? undefined : resolveHealthBind(health.bind),
    compress: options.compress ?? false,
    loadShedding: options.loadShedding ?? true,
    recheckIntervalMs: options.recheckInterval ?? RECHECK_MS.default,
    exposeStacks: rpc?.exposeStacks ?? false,
    servesMetrics: health?.metrics ?? false,
    healthServices: (health?.services ?? []).map(nameOf),
  }
}

/** An empty variable means that the node has no zone. */
function zoneFrom(zone: string | undefined): string | undefined {
  return zone === undefined || zone === '' ? undefined : checkValue('SHOAL_ZONE', zone, zoneName, invalidOption)
}

/**
 * Rejects an empty variable, which is usually a mistake. Accepting it would let unrelated nodes form one unlabelled
 * cluster.
 */
function clusterFrom(text: string | undefined): string | undefined {
  if (text !== '') return text
  throw invalidOption(
    "SHOAL_CLUSTER is empty: set it to the cluster's name, or pass cluster: '' to join an unlabelled cluster",
  )
}

function makeName(hostname: string, random: Random): string {
  const suffix = randomInt(random, 36 ** 6).toString(36)
  return `${hostname}-${suffix.padStart(6, '0')}`
}

function resolveRpcBind(rpcBind: string | undefined, bind: string): HostPort {
  const gossip = parseBind('bind', bind, GOSSIP_PORT)
  if (rpcBind === undefined) return { host: gossip.host, port: 0 }
  return parseBind('rpc.bind', rpcBind, 0)
}

/** The port is required, because the orchestrator has to know it. */
function resolveHealthBind(bind: string): HostPort {
  const parsed = parseBind('health.bind', checkValue('health.bind', bind, text, invalidOption), 0)
  if (tryParseHostPort(bind) !== undefined) return parsed
  throw invalidOption(`health.bind '${bind}' has no port: set one, as in 0.0.0.0:8080; port 0 picks a free one`)
}

function parseBind(option: string, text: string, defaultPort: number): HostPort {
  const parsed = tryParseHostPort(text, defaultPort)
  if (parsed !== undefined) return parsed
  throw invalidOption(`${option} '${text}' ${addressProblem(text) ?? 'is neither host:port nor [v6]:port'}`)
}
