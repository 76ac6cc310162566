/** Which test files belong to `npm test`, and which to `npm run test:full`. The folder and the suffixes of a file decide. */
import { readFileSync } from 'node:fs'
import { projectFiles } from '../project-files.ts'

/** Selects the files whose name has this tag among its suffixes, such as `nginx.waiting.release.full.test.ts`. */
const tagged = (tag: string): string => `{test,bench/test}/**/*.${tag}.{test,*.test}.ts`

/** These files run only in the full suite. */
export const FULL_ONLY: string = tagged('full')

/** The few files with real sockets and processes that run in the fast suite. */
export const SMOKE: string = tagged('smoke')

export const FAST: string[] = [
  'test/{unit,property,paper,sim,fuzz,conformance,tidy,docs}/**/*.test.ts',
  'bench/test/**/*.test.ts',
  SMOKE,
]

export const REAL_TIME: string[] = ['test/{integration,process}/**/*.test.ts']

/**
 * These files need a fresh process, because they depend on warnings that a process emits only once, or on the stack usage
 * of code that is not yet optimized.
 */
export const ISOLATED: string = tagged('isolated')

const sourceOf = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8')

const IMPORTS_SUITE_SIZE = /\b(IS_FULL_SUITE|cases|itInFullSuite|seeds)\b[\w\s,]*\} from '[./]*support\/suite-size\.ts'/

/** These files run in both suites, because they have further cases in the full suite. */
const LARGER_IN_FULL_SUITE: string[] = ['unit', 'property', 'paper', 'fuzz']
  .flatMap((folder) => projectFiles(`test/${folder}`, '.test.ts'))
  .filter((path) => IMPORTS_SUITE_SIZE.test(sourceOf(path)))

/** CPU-bound files whose results do not depend on the machine's load. See `suite-size.ts` for those in both suites. */
export const LONG_VIRTUAL_TIME: string[] = [
  'test/sim/**/*.test.ts',
  'test/{unit,property,fuzz,docs}/**/*.full.test.ts',
  ...LARGER_IN_FULL_SUITE,
]

/** `npm run test:full` leaves these simulations out, because `npm test` already runs all of their cases. */
export const FIXED_SIZE: string[] = projectFiles('test/sim', '.test.ts')
  .filter((path) => !path.endsWith('.full.test.ts'))
  .filter((path) => !sourceOf(path).includes('/suite-size.ts'))

/**
 * Files with small clusters that spend nearly all of their time waiting for protocol timeouts. They need little
 * processor time, so they can share the machine with each other.
 */
export const MOSTLY_WAITING: string = tagged('waiting')

/** These files have real deadlines under a heavy load of their own, so each gets the machine to itself. */
export const ALONE: string = tagged('alone')

/**
 * `npm run test:full` leaves these files to `npm run test:release`, because they repeat other tests at a larger size,
 * check tuning or slow leaks, wait for long timeouts, need a large installation, or test the tools of a release. A file
 * that matches `FAST` and has no `.full` in its name still runs its quick cases in `npm test`. Do not give this tag to
 * the only test of a promise or of a guarantee of the manual.
 */
export const RELEASE_ONLY: string = tagged('release')
