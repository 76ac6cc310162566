/** Lists what `regressions` measures, and how each measurement takes one turn with one build of shoal. */
import type { LineProcess } from '../lib/line-process.ts'
import { DOCUMENT_KINDS } from '../peers/documents.mjs'
import { usedCpuUs } from '../scenarios/peer-calls.ts'
import type { Build } from './build.ts'

/** One build of shoal, with a cluster name of its own. */
export interface Side {
  /** Starts a program of `bench/peers/shoal` with this build. The program is stopped after the measurement. */
  start(program: string, profile?: 'production'): LineProcess
  /** Skips the warm-up and shortens the turns. */
  readonly quick: boolean
}

/** Takes one turn, and resolves with the microseconds of CPU time for one operation. */
export type Turn = () => Promise<number>

export interface Measurement {
  /** The name for `--only`. */
  readonly name: string
  /** Selects the ESM or the CommonJS build. Default: `import`. */
  readonly loader?: keyof Build
  /** Starts the processes and warms them up. */
  prepare(side: Side): Promise<Turn>
}

interface Load {
  readonly program?: string
  readonly profile?: 'production'
  /** The payload, as `bench/peers/calls.mjs` names it. */
  readonly what: string
  readonly inFlight?: number
  /** A turn has a number of calls and not a duration, so that all sides do the same work even on a busy machine. */
  readonly turnCalls: number
  readonly warmupTurns: number
}

const QUICK_TURN_CALLS = 100
/** Only guards against a hang. */
const TURN_MS_MAX = 50_000

function calls(name: string, load: Load): Measurement {
  const { program = 'shoal.mjs', profile, what, inFlight = 64, turnCalls, warmupTurns } = load
  return {
    name,
    async prepare({ start, quick }) {
      const [caller, callee] = [start(program, profile), start(program, profile)]
      await caller.request({ do: 'connect', addresses: await serve(callee) }, 'connected')
      const command = { do: 'calls', what, inFlight, ms: TURN_MS_MAX, count: quick ? QUICK_TURN_CALLS : turnCalls }
      const turn: Turn = async () => {
        const before = await usedCpuUs([caller, callee])
        const { calls: made, errors } = await caller.request(command, 'figures')
        if (errors !== 0) throw new Error(`${errors} calls failed`)
        return ((await usedCpuUs([caller, callee])) - before) / Number(made)
      }
      for (let i = 0; i < warmupTurns && !quick; i++) await turn()
      return turn
    },
  }
}

async function serve(callee: LineProcess): Promise<string> {
  return String((await callee.request({ do: 'serve', count: 1 }, 'ready'))['addresses'])
}

/** Imports shoal in a fresh process, and joins if there are addresses. Resolves with the CPU time of the last step. */
async function startOnce({ start }: Side, addresses?: string): Promise<number> {
  const program = start('start.mjs')
  const imported = await program.request({ do: 'import' }, 'cpu')
  const { us } = addresses === undefined ? imported : await program.request({ do: 'join', addresses }, 'cpu')
  await program.end()
  return Number(us)
}

function inBothBuilds(measurement: Measurement): Measurement[] {
  return [measurement, { ...measurement, name: `${measurement.name}-commonjs`, loader: 'require' }]
}

export const DOCUMENTS: readonly Measurement[] = DOCUMENT_KINDS.map((what) =>
  calls(what.toLowerCase().replaceAll(' ', '-'), { what, turnCalls: 600, warmupTurns: 8 }),
)

export const MEASUREMENTS: readonly Measurement[] = [
  ...inBothBuilds(calls('production', { what: 'order', profile: 'production', turnCalls: 800, warmupTurns: 25 })),
  ...inBothBuilds(calls('minimal', { what: 'small', turnCalls: 8_000, warmupTurns: 8 })),
  calls('keyed', { what: 'small', program: 'keyed.mjs', turnCalls: 6_000, warmupTurns: 8 }),
  calls('narrow-rows', { what: 'rows', turnCalls: 600, warmupTurns: 10 }),
  ...inBothBuilds(calls('local', { what: 'localRate', inFlight: 1, turnCalls: 40_000, warmupTurns: 5 })),
  calls('local-rows', { what: 'localRows', inFlight: 1, turnCalls: 6_000, warmupTurns: 5 }),
  ...inBothBuilds(calls('event', { what: 'small', program: 'events.mjs', turnCalls: 3_000, warmupTurns: 10 })),
  calls('short-stream', { what: 'small', program: 'short-streams.mjs', turnCalls: 1_500, warmupTurns: 10 }),
  calls('local-stream', {
    what: 'localRate',
    program: 'short-streams.mjs',
    inFlight: 1,
    turnCalls: 4_000,
    warmupTurns: 8,
  }),
  ...inBothBuilds({ name: 'import', prepare: async (side) => () => startOnce(side) }),
  {
    name: 'join',
    async prepare(side) {
      const addresses = await serve(side.start('shoal.mjs'))
      return () => startOnce(side, addresses)
    },
  },
  ...DOCUMENTS,
]
