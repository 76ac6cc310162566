/** Runs a command as the only work of this process. It connects the command to the terminal and to signals, and sets the exit code. */
import { setMaxListeners } from 'node:events'
import { styleText } from 'node:util'
import { systemClock } from '../base/clock.ts'
import { isShoalError } from '../base/errors.ts'
import { messageOf } from '../base/names.ts'
import { DUPLICATE_SIGNAL_MS } from '../node/shutdown/process-shutdown.ts'
import { CliError, EXIT_CODES } from './cli-error.ts'
import { runCommand } from './command-line.ts'
import type { Screen } from './screen.ts'
import { sanitize } from './text.ts'

const CLOSED_PIPE_CODES = ['EPIPE', 'ECONNRESET', 'ENOTCONN', 'EOF']

export async function runProcess(words: readonly string[]): Promise<void> {
  const { stdout, stderr } = process
  const interrupt = new AbortController()
  setMaxListeners(0, interrupt.signal) // Commands that follow every node add one listener per node.
  let changesNodes = false
  const screen: Screen = {
    isTerminal: stdout.isTTY === true,
    // A pipe has no size, and a terminal whose size was never set reports 0.
    columns: () => stdout.columns || Number.POSITIVE_INFINITY,
    rows: () => stdout.rows || Number.POSITIVE_INFINITY,
    paint: (style, text) => styleText(style, text),
    write: (text) => stdout.write(text),
    print: (line) => stdout.write(`${line}\n`),
    note: (line) => stderr.write(`${sanitize(line)}\n`),
    input: () => process.stdin,
    signal: interrupt.signal,
    beginChange: () => (changesNodes = true),
  }

  // Without an output, as in `shoal listen x | head -1`, a command stops as it does after Ctrl-C.
  stdout.once('error', ({ code = '', message }: NodeJS.ErrnoException) => {
    const isClosed = CLOSED_PIPE_CODES.includes(code) || (screen.isTerminal && code === 'EIO')
    if (!isClosed) screen.note(`cannot write the output: ${message}`)
    if (changesNodes) return
    if (!isClosed) process.exitCode ||= EXIT_CODES.failed
    interrupt.abort()
  })
  for (const stream of [stdout, stderr]) stream.on('error', () => {}) // Every later write fails again.
  let signalledAt: number | undefined
  // SIGHUP means that the terminal was closed. It is handled so that `up` does not leave orphaned processes, as is
  // SIGBREAK, which Windows sends for Ctrl-Break.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'] as const) {
    process.on(signal, () => {
      // Under npx, one Ctrl-C may be delivered twice. Only a later signal forces an immediate exit.
      signalledAt ??= systemClock.monotonicMs()
      if (systemClock.monotonicMs() - signalledAt > DUPLICATE_SIGNAL_MS) process.exit(130)
      interrupt.abort()
    })
  }

  await runCommand(words, process.env, screen).catch((error: unknown) => {
    const lines = error instanceof CliError ? error.message.split('\n') : [messageOf(error, String(error))]
    if (signalledAt === undefined) for (const line of lines) screen.note(line)
    process.exitCode = exitCodeOf(error)
  })
  // The script of a load test may have left a handle open, such as a database connection.
  if (words.some((word) => /^--script(=|$)/.test(word))) {
    for (const stream of [stdout, stderr]) await new Promise((resolve) => stream.write('', resolve))
    process.exit()
  }
}

function exitCodeOf(error: unknown): number {
  if (error instanceof CliError) return error.exitCode
  // The library throws INVALID_OPTION for a malformed key or name, which is a usage error here.
  return isShoalError(error, 'INVALID_OPTION') ? EXIT_CODES.usage : EXIT_CODES.failed
}
