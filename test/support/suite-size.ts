/**
 * A test file in virtual time that takes its size from this module runs in both suites. `npm test` runs its quick cases,
 * and `npm run test:full` adds slow cases, more seeds and large clusters. Set `FULL_SUITE=1` to run a single file at its
 * full size.
 * `npm run test:release` runs the full suite with longer sweeps and more repetitions.
 */
import { it } from 'vitest'

export const IS_FULL_SUITE: boolean = process.env['FULL_SUITE'] === '1'
export const IS_RELEASE_SUITE: boolean = process.env['RELEASE_SUITE'] === '1'

/** Returns `release` in `npm run test:release`, and `usual` in the other suites. */
export function longerForRelease(usual: number, release: number): number {
  return IS_RELEASE_SUITE ? release : usual
}

/** Returns the seeds 1 to `count` in the full suite, and the seeds 1 to `fastCount` otherwise. */
export function seeds(count: number, fastCount: number = 1): number[] {
  return Array.from({ length: IS_FULL_SUITE ? count : fastCount }, (_, index) => index + 1)
}

/** Returns `fast`, followed by `full` in the full suite. */
export function cases<const T>(fast: readonly T[], full: readonly T[]): T[] {
  return IS_FULL_SUITE ? [...fast, ...full] : [...fast]
}

/** Defines a test that exists only in the full suite, so that the fast suite does not count it as skipped. */
export function itInFullSuite(title: string, test: () => void | Promise<void>): void {
  if (IS_FULL_SUITE) it(title, test)
}

/** Defines a test that exists only in `npm run test:release`. */
export function itInReleaseSuite(title: string, test: () => void | Promise<void>, timeoutMs?: number): void {
  if (IS_RELEASE_SUITE) it(title, test, timeoutMs)
}

/**
 * The seed of a randomized test. `SEED=N` chooses it. Otherwise it is new in each run of `npm run test:release`, and
 * fixed in the other suites, because such tests also assert that their random input has reached each case.
 */
export const TEST_SEED: number = Number(process.env['SEED'] ?? longerForRelease(1, Math.floor(Math.random() * 2 ** 31)))
