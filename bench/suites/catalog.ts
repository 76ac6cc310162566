/** Lists the suites and the options that they use. */
import { OPTIONS_HELP } from '../lib/options.ts'
import type { Suite } from '../lib/suite.ts'
import { balanceSuite } from './balance.ts'
import { callsSuite } from './calls.ts'
import { convergenceSuite } from './convergence.ts'
import { eventsSuite } from './events.ts'
import { gatewaySuite } from './gateway.ts'
import { growthSuite } from './growth.ts'
import { keyedSuite } from './keyed.ts'
import { massStartSuite } from './mass-start.ts'
import { nestjsSuite } from './nestjs.ts'
import { overloadSuite } from './overload.ts'
import { peersSuite } from './peers.ts'
import { sizingSuite } from './sizing.ts'
import { socketIoSuite } from './socket-io.ts'
import { startsSuite } from './starts.ts'
import { summarySuite } from './summary.ts'
import { viewersSuite } from './viewers.ts'

export const DEFAULT_SUITE: string = summarySuite.name

/** The suites in the order of the help, which is also the order in which they run. */
const ALL: readonly Suite[] = [
  summarySuite,
  peersSuite,
  convergenceSuite,
  callsSuite,
  overloadSuite,
  balanceSuite,
  startsSuite,
  eventsSuite,
  gatewaySuite,
  socketIoSuite,
  nestjsSuite,
  keyedSuite,
  viewersSuite,
  growthSuite,
  massStartSuite,
  sizingSuite,
]

export const SUITE_NAMES: readonly string[] = ALL.map(({ name }) => name)

const WITH_WORKERS = ['summary', 'convergence', 'calls', 'balance', 'starts', 'events']
const SIMULATED = ['growth', 'mass-start']
const SEEDED = [...SIMULATED, 'sizing', 'balance', 'overload']

/** The options that only some suites use. `cluster` is the suite that `--seeds` runs. */
const USERS: readonly (readonly [flags: readonly string[], suites: readonly string[]])[] = [
  [['nodes'], ['summary', 'peers', 'convergence', 'starts']],
  [['simulated'], SIMULATED],
  [['profile'], [...WITH_WORKERS, 'overload', 'cluster']],
  [['handicap-us'], WITH_WORKERS],
  [['seed'], [...SEEDED, 'summary', 'convergence']],
  [['jobs'], [...SIMULATED, 'balance', 'overload']],
  [['pairs'], ['peers', 'gateway', 'nestjs']],
  [['check'], ['peers', 'events', 'gateway', 'nestjs', 'keyed', 'viewers', 'balance', 'overload']],
  [['requests'], ['gateway']],
  [['system', 'handler', 'load', 'callers', 'instances', 'callers-from', 'instances-from'], ['overload']],
  [['event', 'quota', 'discovery', 'speed'], ['mass-start']],
  [['only', 'with', 'seconds', 'unpinned', 'install'], ['peers']],
  [['cluster', 'name', 'cert', 'cert-key', 'ca', 'timeout', 'header', 'env'], ['cluster']],
]

export function suitesNamed(names: readonly string[]): Suite[] {
  return ALL.filter(({ name }) => names.includes(name))
}

/** Returns a warning for each flag that none of the selected suites uses. */
export function unusedFlags(flags: readonly string[], selected: readonly Pick<Suite, 'name'>[]): string[] {
  const names = selected.map(({ name }) => name)
  return flags.flatMap((flag) => {
    const users = USERS.find(([known]) => known.includes(flag))?.[1] ?? names
    return users.some((name) => names.includes(name)) ? [] : [`--${flag} has no effect on ${names.join(', ')}`]
  })
}

export function helpText(): string {
  const list = ALL.map(({ name, description }) => `  ${name.padEnd(17)}  ${description}`).join('\n')
  return `npm run bench -- [suite ...] [options]\n\nSuites (default: ${DEFAULT_SUITE}):\n${list}\n\n${OPTIONS_HELP}`
}
