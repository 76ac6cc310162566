/** A `Screen` that records the output of a command that runs inside a test. */
import type { Screen } from '../../../src/cli/screen.ts'

export interface RecordingScreen extends Screen {
  readonly printed: readonly string[]
  readonly notes: readonly string[]
  /** Simulates Ctrl-C. */
  readonly interrupt: () => void
}

export function recordingScreen(columns: number = Number.POSITIVE_INFINITY): RecordingScreen {
  const printed: string[] = []
  const notes: string[] = []
  const ended = new AbortController()
  return {
    printed,
    notes,
    interrupt: () => ended.abort(),
    isTerminal: false,
    columns: () => columns,
    rows: () => Number.POSITIVE_INFINITY,
    paint: (_style, text) => text,
    write: (text) => printed.push(text),
    print: (line) => printed.push(line),
    note: (line) => notes.push(line),
    signal: ended.signal,
    beginChange: () => {},
  }
}
