/**
 * Resolves the settings that all commands share: the cluster name, seeds and credentials. Options take precedence over
 * the environment variables, which nodes also read. Encryption keys come only from the environment, because other users
 * of a machine can see command-line arguments.
 */
import { statSync } from 'node:fs'
import { utf8Encode } from '../base/bytes.ts'
import { tryOrUndefined } from '../base/errors.ts'
import { overrideHeaders } from '../base/header-collections.ts'
import { NAME_BYTES_MAX } from '../base/names.ts'
import { GOSSIP_PORT } from '../client/view-source.ts'
import { splitSeeds } from '../membership/seeds/seed-list.ts'
import { type Environment, listFrom, nonEmpty, settingFrom } from '../node/options/environment.ts'
import { keysFrom } from '../node/options/environment-keys.ts'
import { peerChecksFrom } from '../node/options/environment-tls.ts'
import { flagOption, keyOf, numberOption, type ParsedOptions, textOption } from './arguments.ts'
import { CliError } from './cli-error.ts'
import { createSuggest, type Option, type Suggest } from './suggestion.ts'

export interface Settings {
  readonly cluster: string
  readonly keys: readonly string[] | undefined
  readonly seeds: readonly string[]
  /** The forwarded RPC address of one node, which replaces the seeds. */
  readonly via?: string | undefined
  /** The timeout of each request to a node. */
  readonly timeoutMs: number
  /** The caller name that nodes see. */
  readonly name: string | undefined
  /** Paths of PEM files, or PEM text, for clusters that use TLS. */
  readonly tls:
    | ({ readonly cert: string; readonly key: string; readonly ca: string } & ReturnType<typeof peerChecksFrom>)
    | undefined
  /** Sent with each call, for `authorize` and the handlers. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** Proves to nodes with the option `operators` that this caller may change them. */
  readonly operatorToken?: string | undefined
  readonly json: boolean
  /** Suggests another command that reaches the same cluster. */
  readonly suggest: Suggest
}

export { GOSSIP_PORT }

const TIMEOUT_S_MAX = 600

/** Throws a CliError for an invalid option. */
export function resolveSettings(parsed: ParsedOptions, env: Environment): Settings {
  const text = (option: string): string | undefined => textOption(option, parsed)
  const textOr = (option: string, variable: string): string | undefined =>
    text(option) ?? (settingFrom(env, variable) || undefined)
  const cluster = text('cluster') ?? settingFrom(env, 'SHOAL_CLUSTER') ?? ''
  if (utf8Encode(cluster).length > NAME_BYTES_MAX)
    throw new CliError(
      'usage',
      `the cluster name must be at most ${NAME_BYTES_MAX} bytes, got ${utf8Encode(cluster).length}`,
    )
  const seeds = parsed['seed']?.flatMap(splitSeeds) ?? []
  const tls = parseTls(textOr('cert', 'SHOAL_CERT'), textOr('certKey', 'SHOAL_CERT_KEY'), textOr('ca', 'SHOAL_CA'))
  return {
    cluster,
    keys: nonEmpty(keysFrom(env)),
    seeds: nonEmpty(seeds) ?? nonEmpty(splitSeeds(env['SHOAL_SEEDS'] ?? '')) ?? [`127.0.0.1:${GOSSIP_PORT}`],
    via: text('via') ?? parsed['via']?.[0], // An empty value must not send the call to the seeds instead.
    timeoutMs: parseTimeout(parsed) ?? 3_000,
    name: textOr('name', 'SHOAL_CERT_NAME'),
    tls: tls && { ...tls, ...peerChecksFrom(env) },
    headers: parseHeaders([...(settingFrom(env, 'SHOAL_HEADERS')?.split(/[\r\n]/) ?? []), ...(parsed['header'] ?? [])]),
    operatorToken: listFrom(env, 'SHOAL_OPERATOR_TOKENS')?.[0],
    json: flagOption('json', parsed),
    suggest: suggestFor(parsed),
  }
}

/**
 * Suggests commands with the connection options in `parsed`. Headers and PEM text may be secrets, and a pipe cannot be read
 * again, so the user is asked to add those options.
 */
export function suggestFor(parsed: ParsedOptions): Suggest {
  const given = (...names: string[]): Option[] =>
    names.flatMap((name) => parsed[keyOf(name)]?.map((value): Option => [name, value]) ?? [])
  const files = given('env', 'cert', 'cert-key', 'ca')
  const withheld = [...files.filter(([, path]) => !isRegularFile(path)), ...given('header')]
  const repeated = [...given('cluster', 'seed', 'name'), ...files.filter((option) => !withheld.includes(option))]
  return createSuggest(repeated, [...new Set(withheld.map(([name]) => name))])
}

/** Returns a warning if the command has the name of one of these nodes. */
export function sameNameWarning({ name }: Settings, nodes: readonly { readonly name: string }[]): string | undefined {
  if (!nodes.some((node) => node.name === name)) return undefined
  const fix = 'choose another name with --name or SHOAL_CERT_NAME, and with mTLS use a certificate for that name'
  return `warning: this command has the name of the node '${name}', so that node refuses its calls: ${fix}`
}

/** Returns false for PEM text and for a missing file. */
function isRegularFile(path: string): boolean {
  return !path.startsWith('/dev/') && tryOrUndefined(() => statSync(path).isFile()) === true
}

/** Converts `--timeout` to whole milliseconds. */
export function parseTimeout(parsed: ParsedOptions): number | undefined {
  const value = numberOption('timeout', parsed)
  if (value === undefined) return undefined
  if (typeof value === 'number' && value > 0 && value <= TIMEOUT_S_MAX) return Math.max(1, Math.round(1_000 * value))
  throw new CliError(
    'usage',
    `--timeout must be a number of seconds above 0 and at most ${TIMEOUT_S_MAX}, got '${value}'`,
  )
}

function parseTls(cert: string | undefined, key: string | undefined, ca: string | undefined): Settings['tls'] {
  if (cert === undefined && key === undefined && ca === undefined) return undefined
  if (cert !== undefined && key !== undefined && ca !== undefined) return { cert, key, ca }
  throw new CliError(
    'usage',
    '--cert, --cert-key and --ca must be used together: set all three (or SHOAL_CERT, SHOAL_CERT_KEY and SHOAL_CA), or none',
  )
}

/** Parses `name=value`, or `name: value` as in curl. Errors omit the input, because a header may contain a token. */
function parseHeaders(lines: readonly string[]): Settings['headers'] {
  const headers = lines
    .filter((line) => line.trim() !== '')
    .map((line) => {
      const [, name, value] = /^\s*([^=:\s]+)\s*[=:](.*)$/s.exec(line) ?? []
      if (name === undefined || value === undefined)
        throw new CliError('usage', 'a header must have the form name=value, as in --header user=ada')
      return { [name]: value.trim() }
    })
  return headers.length === 0 ? undefined : headers.reduce(overrideHeaders)
}
