/** The error that a failed command throws, and the exit codes by which scripts can tell the kinds of failure apart. */
import { sanitize } from './text.ts'

export const EXIT_CODES = {
  /** The command failed or found a problem, such as a failed call or a service without instances. */
  failed: 1,
  /** The command line is invalid. */
  usage: 2,
  /** No seed answered. */
  unreachable: 3,
} as const

export class CliError extends Error {
  readonly exitCode: number

  /** A line break within one of the `lines` is escaped, because the text may come from the network. */
  constructor(kind: keyof typeof EXIT_CODES, ...lines: string[]) {
    super(lines.map(sanitize).join('\n'))
    this.name = 'CliError'
    this.exitCode = EXIT_CODES[kind]
  }
}
