/**
 * The output of a command. Results go to stdout and notes for the user go to stderr, so that a pipe receives only data.
 */

export interface Screen {
  readonly isTerminal: boolean
  /** The terminal width. Both dimensions are infinite when the output is redirected. */
  readonly columns: () => number
  readonly rows: () => number
  /** Colours the text if the output is a terminal. */
  readonly paint: (style: 'green' | 'red' | 'yellow' | 'dim' | 'bold', text: string) => string
  /** Writes to stdout without appending a newline, for the CLI's own control sequences. */
  readonly write: (text: string) => void
  readonly print: (line: string) => void
  /** Writes a line to stderr. Unlike `print`, it escapes control characters, so the line may contain untrusted text. */
  readonly note: (line: string) => void
  /** Opens stdin, for a command that reads what the user types. */
  readonly input?: () => NodeJS.ReadableStream
  /** Aborted by Ctrl-C, or when the output can no longer be written. */
  readonly signal: AbortSignal
  /** Declares that the command changes nodes, so a failed write must neither stop it nor change its exit code. */
  readonly beginChange: () => void
}
