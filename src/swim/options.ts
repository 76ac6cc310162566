/**
 * Validates the options of the npm package `swim`, translates them to membership options, and warns about ignored ones.
 */
import { tryParseHostPort } from '../base/address.ts'
import { invalidOption } from '../base/errors.ts'
import { type Runtime, systemRuntime } from '../base/runtime.ts'
import { isLoopback, type MembershipOptions } from '../membership/index.ts'

/** Options of the `Swim` constructor. */
export interface SwimOptions<Meta = unknown> {
  readonly local: {
    /** The `address:port` at which other nodes reach this node over UDP and TCP. */
    readonly host: string
    /** Metadata that all members can see: any JSON value of up to 478 bytes. */
    readonly meta?: Meta
  }
  /** How long `bootstrap` and `join` wait for one of the hosts, in ms. Default 300. */
  readonly joinTimeout?: number | undefined
  /** The probe interval in ms. One member is pinged per interval. Default 200; values below 100 are raised to 100. */
  readonly interval?: number | undefined
  /** How many members are asked to ping an unresponsive member indirectly. Default 3. */
  readonly pingReqGroupSize?: number | undefined
  /** @internal */
  readonly runtime?: Runtime
  /** Other options are ignored, and a process warning lists them. */
  readonly [ignored: string]: unknown
}

/** The membership options of a `Swim` instance. They are reused by every `bootstrap`. */
export interface OwnOptions extends MembershipOptions {
  readonly runtime: Runtime
}

const USED: ReadonlySet<string> = new Set(['local', 'joinTimeout', 'interval', 'pingReqGroupSize', 'runtime'])
/** A shorter probe interval than `min` would only cause false suspicions on networks with a similar round-trip time. */
const INTERVAL_MS = { default: 200, min: 100 } as const
const INDIRECT_CHECKS = 3

let isWarned = false

/** Translates the options. Throws INVALID_OPTION if `local.host` is invalid. */
export function membershipOptions(options: SwimOptions): OwnOptions {
  const { local, interval = INTERVAL_MS.default, pingReqGroupSize = INDIRECT_CHECKS, runtime = systemRuntime } = options
  const name: unknown = local?.host
  const address = typeof name === 'string' ? tryParseHostPort(name) : undefined
  if (typeof name !== 'string' || address === undefined || address.port === 0) {
    const shown = typeof name === 'string' ? `'${name}'` : typeof name
    throw invalidOption(`local.host must be address:port, as in 10.0.0.5:11000; got ${shown}`)
  }
  // The wildcard is bound because the advertised address may belong to a NAT or port mapping instead of this host.
  const isLocalOnly = isLoopback(address.host) || address.host === 'localhost'
  const bind = isLocalOnly ? name : `0.0.0.0:${address.port}`
  const probeIntervalMs = Math.max(INTERVAL_MS.min, interval)
  const tuning = { probeIntervalMs, probeTimeoutMs: probeIntervalMs / 2, indirectChecks: pingReqGroupSize }
  return { cluster: 'swim', name, bind, advertise: name, tuning, runtime }
}

/** Emits a warning that lists the ignored options, at most once per process. */
export function warnOfIgnored(options: SwimOptions): void {
  const ignored = Object.keys(options).filter((name) => !USED.has(name) && options[name] !== undefined)
  if (isWarned || ignored.length === 0) return
  isWarned = true
  process.emitWarning(`shoal/swim ignores these options: ${ignored.join(', ')}`, { code: 'SHOAL_SWIM_OPTIONS' })
}
