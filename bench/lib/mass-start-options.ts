/** Parses the options that select the simulations of the `mass-start` suite. */
import { MASS_EVENTS } from '../../harness/sim/mass-start.ts'
import { DISCOVERIES, type Discovery, POD_EVENTS } from '../../harness/sim/pod-events.ts'

export interface MassStartOptions {
  readonly events: readonly string[]
  /** The processor speeds of the simulations in which all nodes share one machine. */
  readonly speeds: readonly number[]
  /** The CPU limits of the simulations of pods, in millicores. */
  readonly quotas: readonly number[]
  readonly discoveries: readonly Discovery[]
}

type Flags = Partial<Record<'event' | 'speed' | 'quota' | 'discovery', string | undefined>>

const EVENTS = [...new Set([...POD_EVENTS, ...MASS_EVENTS])]
const SPEEDS = [1 / 4, 1 / 2, 1]
const QUOTAS = [100]

export const MASS_START_HELP: string = `  --event A,B        mass-start: ${EVENTS.join(', ')} (default all)
  --quota N,N        mass-start: simulate pods with these CPU limits, in millicores (default ${QUOTAS.join()})
  --discovery A,B    mass-start: simulate pods with these seeds: ${DISCOVERIES.join(', ')} (default both)
  --speed N,N        mass-start: simulate one shared machine at these CPU speeds (default ${SPEEDS.join()})`

/** An option for only the pods or only the shared machine leaves out the other kind of simulation. */
export function parseMassStartOptions({ event, speed, quota, discovery }: Flags): MassStartOptions {
  const namesPods = quota !== undefined || discovery !== undefined
  const namesMachine = speed !== undefined
  const speeds = positiveNumbers('speed', speed) ?? (namesPods ? [] : SPEEDS)
  const quotas = positiveNumbers('quota', quota) ?? (namesMachine && !namesPods ? [] : QUOTAS)
  const possible = new Set([...(quotas.length > 0 ? POD_EVENTS : []), ...(speeds.length > 0 ? MASS_EVENTS : [])])
  return {
    events: choices('event', event, [...possible]),
    speeds,
    quotas,
    discoveries: choices('discovery', discovery, DISCOVERIES),
  }
}

function choices<T extends string>(name: string, text: string | undefined, known: readonly T[]): readonly T[] {
  if (text === undefined) return known
  const wanted = text.split(',')
  if (!wanted.every((each) => known.some((choice) => choice === each)))
    throw new Error(`--${name} ${text} must be one or more of: ${known.join(', ')}`)
  return known.filter((choice) => wanted.includes(choice))
}

function positiveNumbers(name: string, text: string | undefined): number[] | undefined {
  const values = text?.split(',').map(Number)
  if (values?.some((value) => !Number.isFinite(value) || value <= 0))
    throw new Error(`--${name} ${text} must be one or more positive numbers, without a unit`)
  return values
}
