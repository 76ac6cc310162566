/** Formats the output of `--help` and `--version` from the table of commands. */
import { VERSION } from '../node/version.ts'
import { COMMANDS, type Command, GLOBAL_OPTIONS } from './command-table.ts'

const ENVIRONMENT_HELP = `  SHOAL_SEEDS, SHOAL_CLUSTER  Defaults for --seed and --cluster
  SHOAL_KEYS                  The encryption keys of the cluster, separated by commas
  SHOAL_KEYS_FILE             A file that holds these keys
  SHOAL_NEW_KEY               The new key for keys rotate
  SHOAL_OPERATOR_TOKENS       The first token is sent by drain, resume, forget and keys rotate
  SHOAL_CERT, SHOAL_CERT_KEY  Defaults for --cert and --cert-key (a file path or PEM text)
  SHOAL_CA, SHOAL_CERT_NAME   Defaults for --ca and --name
  SHOAL_TLS_VERIFY_NAME       Set to false if certificates do not name their nodes, as with SPIFFE
  SHOAL_TLS_CRL_FILE          A file that holds certificate revocation lists
  SHOAL_HEADERS               Headers as for --header, one per line (use this for tokens)`
const EXIT_CODE_HELP = '  0 success, 1 the command failed or found a problem, 2 usage error, 3 no seed answered'

/** Returns the help of one command, or the list of all commands. */
export function formatHelp(command: Command | undefined): string {
  const options = Object.entries({ ...command?.options, ...GLOBAL_OPTIONS })
  const sections = {
    Usage: `  $ shoal ${command?.usage ?? '<command> [options]'}`,
    Commands: command ? undefined : columns(COMMANDS.map(({ usage, description }) => [usage, description])),
    // A command ignores `--version`.
    Options: columns(command ? options.filter(([option]) => !option.endsWith('--version')) : options),
    Examples: command?.examples?.map((example) => `  ${example}`).join('\n'),
    Environment: ENVIRONMENT_HELP,
    'Exit code': EXIT_CODE_HELP,
  }
  const texts = Object.entries(sections).flatMap(([title, body]) => (body ? [`${title}:\n${body}`] : []))
  return [`shoal/${VERSION}`, ...texts].join('\n\n')
}

export function formatVersion(): string {
  const runtime = ['deno', 'bun'].find((name) => name in process.versions) ?? 'node'
  return `shoal/${VERSION} ${process.platform}-${process.arch} ${runtime}-${process.version}`
}

function columns(rows: readonly (readonly [string, string])[]): string {
  const width = Math.max(...rows.map(([name]) => name.length))
  return rows.map(([name, description]) => `  ${name.padEnd(width)}  ${description}`).join('\n')
}
