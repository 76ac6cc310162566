/** Certificate files for `SHOAL_TLS_*`, and a clock with which a test triggers the polls of those files. */
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Identity } from '../../../harness/certificates.ts'
import { type Clock, systemClock, type Timer } from '../../../src/base/clock.ts'
import { temporaryFolder } from '../temporary-file.ts'

const MINUTE_MS = 60_000

type Files = Identity & { readonly ca?: string; readonly crl?: string }

interface Volume {
  /** Replaces all files at once. A file that is left out has its first content. */
  update(files: Partial<Files>): void
  readonly env: Readonly<Record<`SHOAL_TLS_${'CERT' | 'KEY' | 'CA'}_FILE`, string>>
}

interface SkippingClock {
  readonly clock: Clock
  readonly slowIntervals: Map<Timer, () => void>
  freezeForMinute(): void
  runForMinute(): void
}

/** A folder that is updated like the volume of a Kubernetes Secret, by replacing the symbolic link `..data`. */
export function createVolume(files: Files): Volume {
  const folder = temporaryFolder()
  let version = 0
  const update = (next: Partial<Files>): void => {
    const data = join(folder, `..${++version}`)
    mkdirSync(data)
    for (const [name, text] of Object.entries({ ...files, ...next })) writeFileSync(join(data, name), text)
    symlinkSync(data, join(folder, '..next'))
    renameSync(join(folder, '..next'), join(folder, '..data'))
  }
  update(files)
  const variables = Object.keys(files).map((name) => {
    symlinkSync(join('..data', name), join(folder, name))
    return [`SHOAL_TLS_${name.toUpperCase()}_FILE`, join(folder, name)]
  })
  return { update, env: Object.fromEntries(variables) }
}

/** The system's clock, on which a test can skip a minute. Intervals of five seconds or more run only then. */
export function createSkippingClock(): SkippingClock {
  const slowIntervals = new Map<Timer, () => void>()
  let skippedMs = 0
  const clock: Clock = {
    ...systemClock,
    wallMs: () => systemClock.wallMs() + skippedMs,
    setInterval: (callback, ms) => {
      if (ms < 5_000 || ms > MINUTE_MS) return systemClock.setInterval(callback, ms)
      const timer = systemClock.setInterval(() => {}, ms)
      slowIntervals.set(timer, callback)
      return timer
    },
    clearTimer: (timer) => {
      if (timer !== undefined) slowIntervals.delete(timer)
      systemClock.clearTimer(timer)
    },
  }
  const freezeForMinute = (): void => {
    skippedMs += MINUTE_MS
  }
  const runForMinute = (): void => {
    freezeForMinute()
    for (const callback of slowIntervals.values()) callback()
  }
  return { clock, slowIntervals, freezeForMinute, runForMinute }
}
