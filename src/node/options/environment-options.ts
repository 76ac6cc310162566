/**
 * Fills in the options of `createNode` from `SHOAL_*` variables. An option in code always wins, and its variable is
 * then not used. `resolve-options.ts` validates the result.
 */
import { invalidOption } from '../../base/errors.ts'
import { describe } from '../../base/names.ts'
import { placeholderProblem } from '../../base/placeholders.ts'
import { splitSeeds } from '../../membership/index.ts'
import { type Environment, flagFrom, listFrom, nonEmpty, optionalText, settingFrom } from './environment.ts'
import { keysFrom } from './environment-keys.ts'
import { checkRevocationList, tlsFrom } from './environment-tls.ts'
import { checkSeparateVariables, UP_NODE_VARIABLE } from './known-variables.ts'
import type { NodeOptions } from './options.ts'

const UNIT_MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 } as const

/** Throws INVALID_OPTION. */
export function withEnvironment(given: NodeOptions, env: Environment): NodeOptions {
  checkSeparateVariables(env)
  const health = withDefaults(given.health ?? {}, {
    bind: () => optionalText(env, 'SHOAL_HEALTH_BIND'),
    services: () => nonEmpty(listFrom(env, 'SHOAL_HEALTH_SERVICES')),
    metrics: () => flagFrom(env, 'SHOAL_HEALTH_METRICS') || undefined,
  })
  const rpc = withDefaults(given.rpc ?? {}, {
    bind: () => optionalText(env, 'SHOAL_RPC_BIND'),
    advertise: () => settingFrom(env, 'SHOAL_RPC_ADVERTISE'),
    tls: () => tlsFrom(env),
  })
  checkRevocationList(env, rpc.tls)
  const operatorList = (name: string) => () => required(name, listFrom(env, name), 'if you do not use it')
  const operators = withDefaults(given.operators ?? {}, {
    tokens: operatorList('SHOAL_OPERATOR_TOKENS'),
    names: operatorList('SHOAL_OPERATOR_NAMES'),
  })
  const options = withDefaults(given, {
    cluster: () => clusterFrom(env),
    name: () => nameFrom(env),
    bind: () => settingFrom(env, 'SHOAL_BIND'),
    advertise: () => settingFrom(env, 'SHOAL_ADVERTISE'),
    seeds: () => splitSeeds(env['SHOAL_SEEDS'] ?? ''),
    seedInterval: () => durationFrom(env, 'SHOAL_SEED_INTERVAL'),
    requireSeed: () => flagFrom(env, 'SHOAL_REQUIRE_SEED'),
    readyAloneAfter: () => durationFrom(env, 'SHOAL_READY_ALONE_AFTER'),
    snapshot: () => optionalText(env, 'SHOAL_SNAPSHOT'),
    profile: () => optionalText(env, 'SHOAL_PROFILE')?.toLowerCase(),
    zone: () => optionalText(env, 'SHOAL_ZONE'),
    tags: () => tagsFrom(env),
    allow: () => required('SHOAL_ALLOW', listFrom(env, 'SHOAL_ALLOW'), 'to accept gossip from all addresses'),
    keys: () => required(keysVariable(env), keysFrom(env), 'to run without encryption'),
    insecure: () => flagFrom(env, 'SHOAL_INSECURE'),
  })
  return {
    ...options,
    rpc,
    ...(Object.keys(health).length > 0 && { health }),
    operators,
  }
}

/**
 * Returns the sentences to append to a join failure if options in code override variables that decide which nodes meet.
 * Overriding a variable is valid, so it is mentioned only then. The unused seeds are not shown, because they were not
 * validated and could be URLs with a password.
 */
export function explainOverrides(given: NodeOptions, env: Environment): string {
  const overrides = (['cluster', 'bind'] as const).flatMap((option) => {
    const variable = `SHOAL_${option.toUpperCase()}`
    const value = optionalText(env, variable)
    if (value === undefined || value === (given[option] ?? value)) return []
    return [`${option}: ${describe(given[option])} overrides ${variable}=${describe(value)}`]
  })
  const seeds = splitSeeds(env['SHOAL_SEEDS'] ?? '')
  const used = given.seeds ?? seeds
  if (seeds.some((seed) => typeof used === 'function' || !used.includes(seed)))
    overrides.push('seeds overrides SHOAL_SEEDS')
  if (overrides.length === 0) return ''
  const source = env[UP_NODE_VARIABLE] === undefined ? 'the environment' : 'shoal up'
  return `. In the options of createNode, ${overrides.join(', and ')}. To use the settings from ${source}, remove these options from the code`
}

function keysVariable(env: Environment): string {
  return env['SHOAL_KEYS'] === undefined ? 'SHOAL_KEYS_FILE' : 'SHOAL_KEYS'
}

/** Calls the reader of each field that is missing. */
function withDefaults<Options extends object>(
  given: Options,
  readers: { readonly [Name in keyof Options]?: () => unknown },
): Options {
  const missing = Object.entries<() => unknown>(readers as Record<string, () => unknown>)
    .filter(([name]) => (given[name as keyof Options] ?? undefined) === undefined)
    .map(([name, read]) => [name, read()])
  return { ...given, ...Object.fromEntries(missing.filter(([, value]) => value !== undefined)) }
}

/** Rejects an empty security setting, so that a missing secret cannot turn a protection off. */
function required(name: string, items: string[] | undefined, effectOfUnset: string): string[] | undefined {
  if (items?.length !== 0) return items
  throw invalidOption(`${name} is empty: give it a value, or remove the variable ${effectOfUnset}`)
}

/**
 * Rejects an empty variable, which is usually a mistake. Accepting it would let unrelated nodes form one unlabelled
 * cluster.
 */
function clusterFrom(env: Environment): string | undefined {
  const cluster = settingFrom(env, 'SHOAL_CLUSTER')
  if (cluster !== '') return cluster
  throw invalidOption(
    "SHOAL_CLUSTER is empty: set it to the cluster's name, or pass cluster: '' to join an unlabelled cluster",
  )
}

/** An unexpanded variable would give all replicas the same name. */
function nameFrom(env: Environment): string | undefined {
  const name = optionalText(env, 'SHOAL_NAME')
  const problem = placeholderProblem(name ?? '')
  if (problem === undefined) return name
  throw invalidOption(`SHOAL_NAME ${describe(name)} ${problem}. It must be a name such as users-0`)
}

/** A small number without a unit is rejected, because it is probably meant as seconds. */
function durationFrom(env: Environment, name: string): number | undefined {
  const text = optionalText(env, name)
  if (text === undefined) return undefined
  if (/^(0|\d{4,})$/.test(text)) return Number(text)
  const [, count, unit] = /^(\d+) ?(ms|s|m|h)$/.exec(text) ?? []
  if (unit !== undefined) return Number(count) * UNIT_MS[unit as keyof typeof UNIT_MS]
  throw invalidOption(`${name} must be a duration such as 60s, 5m or 60000 (milliseconds), got ${describe(text)}`)
}

/** Only commas and line breaks separate tags, because a value may contain spaces. */
function tagsFrom(env: Environment): Record<string, string> {
  const items = (settingFrom(env, 'SHOAL_TAGS') ?? '').split(/[,\r\n]/).filter((item) => item.trim() !== '')
  return Object.fromEntries(
    items.map((item) => {
      const [, name, , value] = /^\s*([^\s="']+)\s*=\s*(["']?)(.*?)\2\s*$/.exec(item) ?? []
      if (name !== undefined && value !== undefined && !/\s\S+=/.test(value)) return [name, value]
      throw invalidOption(`SHOAL_TAGS must be a list such as role=api,rack=7, got the item ${describe(item)}`)
    }),
  )
}
