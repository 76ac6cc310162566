/** The command-line options that only the `peers` suite uses. */
import { CALL_PARTS, type CallPartName } from './peer-measurements.ts'

export type PartName = CallPartName | 'membership' | 'host-loss'

export interface PeerOptions {
  readonly parts: readonly PartName[]
  /** Lower-case texts, of which a peer's name must contain one. Absent if all peers are measured. */
  readonly wanted?: readonly string[]
  readonly install: boolean
  readonly isPinned: boolean
  /** The length of one turn of a measurement. */
  readonly windowMs: number
}

interface PeerFlags {
  readonly only?: string | undefined
  readonly with?: string | undefined
  readonly seconds?: string | undefined
  readonly install?: boolean | undefined
  readonly unpinned?: boolean | undefined
}

const PARTS: readonly PartName[] = [...(Object.keys(CALL_PARTS) as CallPartName[]), 'membership', 'host-loss']
/** The parts that `--only calls` stands for. */
const CALLS: readonly PartName[] = ['production', 'documents', 'minimal', 'large']

export const PEER_HELP: string = `  --only A,B         peers: ${PARTS.join(', ')} (default ${CALLS.join(',')})
  --with A,B         peers: measure only the peers whose name contains one of these texts, beside shoal and its baselines
  --seconds S        peers: the length of each turn (default 0.5)
  --unpinned         peers: use all cores; by default, client, server and broker share one core
  --install          peers: install missing programs as Debian packages (needs root)`

/** Throws a usage error if a value is invalid. */
export function parsePeerOptions(flags: PeerFlags): PeerOptions {
  const names = listOf(flags.only ?? 'calls').flatMap<string>((name) => (name === 'calls' ? CALLS : [name]))
  const unknown = names.find((name) => !PARTS.includes(name as PartName))
  if (unknown !== undefined) throw new Error(`--only '${unknown}' must be one of ${PARTS.join(', ')} or calls`)
  const windowMs = Math.round(Number(flags.seconds ?? 0.5) * 1_000)
  if (!(windowMs >= 1 && windowMs <= 10_000)) throw new Error(`--seconds ${flags.seconds} must be 0.001 to 10`)
  return {
    parts: PARTS.filter((part) => names.includes(part)),
    ...(flags.with === undefined ? {} : { wanted: listOf(flags.with) }),
    install: flags.install === true,
    isPinned: flags.unpinned !== true,
    windowMs,
  }
}

function listOf(text: string): string[] {
  return text.split(',').map((item) => item.trim().toLowerCase())
}
