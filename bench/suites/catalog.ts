/** Lists the suites, with the names that select them and the options that they use. */
import { OPTIONS_HELP } from '../lib/options.js'
import type { Suite } from '../lib/suite.js'
import { balanceSuite } from './balance.js'
import { callsSuite } from './calls.js'
import { convergenceSuite } from './convergence.js'
import { eventsSuite } from './events.js'
import { floodSuite } from './flood.js'
import { gatewaySuite } from './gateway.js'
import { growthSuite, scaleSuite } from './growth.js'
import { importSuite } from './import.js'
import { lifeguardSuite } from './lifeguard.js'
import { massStartSuite } from './mass-start.js'
import { nestjsSuite } from './nestjs.js'
import { overloadSuite } from './overload.js'
import { peersSuite } from './peers.js'
import { registrySuite } from './registry.js'
import { restartsSuite } from './restarts.js'
import { selectionSuite } from './selection.js'
import { simSuite } from './sim.js'
import { sizingSuite } from './sizing.js'
import { socketIoSuite } from './socket-io.js'
import { startsSuite } from './starts.js'
import { stopsSuite } from './stops.js'
import { summarySuite } from './summary.js'

export const DEFAULT_SUITE: string = summarySuite.name

/** The suites in the order of the help, which is also the order in which they run. */
const LISTED: readonly Suite[] = [
  summarySuite,
  peersSuite,
  convergenceSuite,
  callsSuite,
  overloadSuite,
  balanceSuite,
  restartsSuite,
  startsSuite,
  stopsSuite,
  eventsSuite,
  gatewaySuite,
  socketIoSuite,
  nestjsSuite,
  importSuite,
  floodSuite,
  growthSuite,
  massStartSuite,
  lifeguardSuite,
  sizingSuite,
]
/** These suites measure the simulator or internals. They run when named, but the help and the docs omit them. */
const UNLISTED: readonly Suite[] = [scaleSuite, registrySuite, selectionSuite, simSuite]
const ALL = [...LISTED, ...UNLISTED]

export const SUITE_NAMES: readonly string[] = ALL.flatMap(namesOf)

const WITH_WORKERS = ['summary', 'convergence', 'calls', 'balance', 'starts', 'stops', 'events']
const SIMULATED = ['growth', 'scale', 'mass-start']
const SEEDED = [...SIMULATED, 'sim', 'registry', 'sizing', 'lifeguard', 'balance', 'overload', 'flood']

/** The options that only some suites use. `cluster` is the suite that `--seeds` runs. */
const USERS: readonly (readonly [flags: readonly string[], suites: readonly string[]])[] = [
  [['nodes'], ['summary', 'peers', 'convergence', 'starts', 'stops']],
  [['simulated'], [...SIMULATED, 'sim']],
  [['profile'], [...WITH_WORKERS, 'overload', 'cluster']],
  [['handicap-us'], WITH_WORKERS],
  [['seed'], [...SEEDED, 'summary', 'convergence', 'stops']],
  [['jobs'], [...SIMULATED, 'lifeguard', 'balance', 'overload']],
  [['sub', 'full'], ['lifeguard']],
  [['system', 'handler', 'load', 'callers', 'instances', 'callers-from', 'instances-from'], ['overload']],
  [['only', 'with', 'seconds', 'unpinned', 'install'], ['peers']],
  [['cluster'], ['cluster']],
]

export function suitesNamed(names: readonly string[]): Suite[] {
  return ALL.filter((suite) => namesOf(suite).some((name) => names.includes(name)))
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
  const list = LISTED.map(({ name, description }) => `  ${name.padEnd(17)}  ${description}`).join('\n')
  return `npm run bench -- [suite ...] [options]\n\nSuites (default: ${DEFAULT_SUITE}):\n${list}\n\n${OPTIONS_HELP}`
}

function namesOf({ name, alias }: Suite): string[] {
  return alias === undefined ? [name] : [name, alias]
}
