/** Describes the machine and the commit on which a result was measured. */
import { type ExecFileSyncOptionsWithStringEncoding, execFileSync } from 'node:child_process'
import { cpus, loadavg, totalmem } from 'node:os'
import { cpuUnitMs } from './clock.ts'

export interface Environment {
  readonly at: string
  readonly node: string
  readonly platform: string
  readonly cpu: string
  readonly cores: number
  readonly memoryGiB: number
  /** The one-minute load average at the start of the run. A value above 0 means that something else was running. */
  readonly loadBefore: number
  /** The CPU time of a fixed loop. If it differs between two runs, the machine ran at different speeds. */
  readonly unitMs: number
  readonly commit: string
}

export function readEnvironment(): Environment {
  return {
    at: new Date().toISOString(),
    node: process.version,
    platform: `${process.platform} ${process.arch}`,
    cpu: cpus()[0]?.model ?? 'unknown',
    cores: cpus().length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    loadBefore: Math.round((loadavg()[0] ?? 0) * 100) / 100,
    unitMs: Math.round(cpuUnitMs()),
    commit: commit(),
  }
}

function commit(): string {
  try {
    const options: ExecFileSyncOptionsWithStringEncoding = { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }
    const id = execFileSync('git', ['rev-parse', '--short', 'HEAD'], options).trim()
    const changed = execFileSync('git', ['status', '--porcelain', 'src'], options).trim() !== ''
    return changed ? `${id} with changes` : id
  } catch {
    return 'unknown' // This is not a git checkout.
  }
}
