/** Which test files belong to `npm test`, and which to `npm run test:full`. The Vitest configurations read these lists. */
import { readFileSync } from 'node:fs'
import { projectFiles } from '../project-files.ts'

/** Files with this suffix run only in the full suite. */
export const FULL_ONLY = '{test,bench/test}/**/*.full.test.ts'

/** The few files with real sockets and processes that run in the fast suite. */
export const SMOKE: string[] = [
  'test/integration/*/{membership,node,node-calls,rpc-executed,rpc-peer-certificates,http-gateway,http-observed-bodies}.test.ts',
  'test/integration/http/http-refused-bodies.test.ts',
  'test/process/package/installed-package.test.ts',
  'test/integration/streams/stream-integrity.test.ts',
]

export const FAST: string[] = [
  'test/{unit,property,paper,sim,fuzz,conformance,tidy,docs}/**/*.test.ts',
  'bench/test/**/*.test.ts',
  ...SMOKE,
]

export const REAL_TIME: string[] = ['test/{integration,process}/**/*.test.ts']

/**
 * These files need a fresh process, because they depend on warnings that a process emits only once, or on the stack usage
 * of code that is not yet optimized.
 */
export const ISOLATED: string[] = ['test/integration/*/{node-isolated,node-warnings,rpc-exhausted-stack}.test.ts']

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
export const MOSTLY_WAITING: string[] = [
  'test/interop/serf*.full.test.ts',
  'test/integration/*/{cli-keys,doctor-absent-seeds,doctor-responses,http-stalled-client}.full.test.ts',
  'test/namespaces/{black-hole,delay,doctor,host-faults,laptop,multihomed,nginx,one-way,partition}.full.test.ts',
  'test/databases/{pool-failures,pool-transactions}.full.test.ts',
  'test/process/*/{blocking-reader,breakpoint,crashing-alarm,once,pm2,pm2-broken-release,pm2-late-database,slow-seed}.full.test.ts',
]

/** These files have real deadlines under a heavy load of their own, so each gets the machine to itself. */
export const ALONE: string[] = [
  'test/process/*/{auction,example-shop,gateway-restart,shop-map,shop-postgres,stopped-under-load}.full.test.ts',
  'test/interop/released-examples.full.test.ts',
]

/**
 * `npm run test:full` leaves these files to `npm run test:release`. A file that matches `FAST` and has no `.full` in its
 * name still runs its quick cases in `npm test`. Do not list the only test of a promise or of a guarantee of the manual.
 */
export const RELEASE_ONLY: string[] = [
  // Other tests run the same scenarios at a smaller size.
  'test/sim/membership/{large,sweep,thousand}.full.test.ts',
  'test/sim/membership/scenarios.test.ts',
  'test/sim/*/{debug-profile,fast-deploy,mass-start,memberlist-reports,workload-shedding,zone-loss}.test.ts',
  'test/{fuzz/fuzz,property/rpc-codec}.full.test.ts',
  'test/integration/*/{http-observed-bodies,node-signals,rpc-flood,stream-integrity}.full.test.ts',
  'test/process/*/{example-shop,kill-under-load,rolling-replacement,rolling-restart,rpc-counts,shop-map}.full.test.ts',
  'test/process/package/nestjs.full.test.ts',
  // This file deploys whole applications. The other files in its folder mix the releases for each feature.
  'test/interop/released-examples.full.test.ts',
  // These long runs check how well a mechanism is tuned, or look for slow leaks.
  'test/interop/alerts.full.test.ts',
  'test/sim/known-weaknesses.full.test.ts',
  'test/sim/diagnostics/{incidents.full,service-map,udp-blocked}.test.ts',
  'test/unit/{cli/doctor/incidents,rpc/channel/fragment-window}.test.ts',
  'test/sim/workloads/weights.full.test.ts',
  'test/unit/{client/heap,events/backlog-growth}.full.test.ts',
  'test/unit/rpc/serving/{load-shedding,short-queue}.full.test.ts',
  'test/process/memory/{container-floods,floods,heap-leaks,logins,native-memory}.full.test.ts',
  'test/process/memory/add-on-retention.test.ts',
  // These files wait for the long timeouts that the manual gives to PostgreSQL, nginx and PM2.
  'test/databases/pool-failures.full.test.ts',
  'test/namespaces/nginx.full.test.ts',
  'test/process/deploys/{pm2-broken-release,pm2-late-database}.full.test.ts',
  // This file starts about 30 processes. `service-stores.test.ts` checks the same rules in virtual time.
  'test/process/deploys/stores.full.test.ts',
  // These files check the wording of compiler errors, and the CLI with unusual outputs.
  'test/process/package/contracts-package.full.test.ts',
  'test/process/cli/cli-closed-output.test.ts',
  // This file installs the newest dependencies from the registry.
  'test/process/package/fresh-install.full.test.ts',
  // Wine, Deno and Bun are large installations for two files.
  'test/process/package/{runtimes,wine}.full.test.ts',
  // Only a release uses these benchmark tools.
  'bench/test/{compare,gateway,growth,keyed,overload,peer-suite,regressions,unique-documents,viewers}.full.test.ts',
]
