/**
 * Saves a failure to a file with the exact bytes of each step, so that it can be replayed after the corpus or the
 * mutations have changed.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { type Failure, reduce, replay } from './batch.ts'
import type { Step } from './fuzzed-member.ts'

/** Reduces the failure, writes it to a file, and returns the file's path. */
export function writeReproducer(failure: Failure): string {
  const path = `fuzz-failure-${failure.seed}-${failure.batch}.json`
  writeFileSync(path, `${JSON.stringify(reduce(failure), asHex, 1)}\n`)
  return path
}

/**
 * Replays a saved failure. Returns the original error and the current one, which is `undefined` if the bug is fixed.
 */
export function replayReproducer(path: string): { readonly before: string; readonly now: string | undefined } {
  const failure = JSON.parse(readFileSync(path, 'utf8'), fromHex) as Failure
  return { before: failure.error, now: replay(failure) }
}

/** Saves the failure, and returns a description with the command that replays it. */
export function explain(failure: Failure): string {
  const { seed, batch, error, steps } = failure
  const path = writeReproducer(failure)
  const found = `seed ${seed}, batch ${batch}, step ${steps.length}: ${error}`
  return `${found}\nreplay: npm run fuzz -- --replay ${path}`
}

function asHex(key: string, value: unknown): unknown {
  return key === 'steps' ? (value as readonly Step[]).map(toPlain) : value
}

function toPlain(step: Step): object {
  return 'bytes' in step ? { ...step, bytes: Buffer.from(step.bytes).toString('hex') } : step
}

function fromHex(key: string, value: unknown): unknown {
  return key === 'bytes' ? Uint8Array.from(Buffer.from(String(value), 'hex')) : value
}
