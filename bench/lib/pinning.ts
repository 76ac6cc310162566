/** Pins programs to one core, on Linux. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Launch } from './line-process.ts'

/** Returns the last core that this process may use, or `undefined` if `taskset` is unavailable. */
export function pinnableCore(): number | undefined {
  try {
    const allowed = /Cpus_allowed_list:\s*(\S+)/.exec(readFileSync(join('/proc', 'self', 'status'), 'utf8'))?.[1]
    const core = Number(/\d+$/.exec(allowed ?? '')?.[0])
    return spawnSync('taskset', ['-c', `${core}`, 'true']).status === 0 ? core : undefined
  } catch {
    return undefined // This is not Linux.
  }
}

/** With `undefined`, the operating system places the program. */
export function pinnedTo(core: number | undefined, launch: Launch): Launch {
  if (core === undefined) return launch
  return { ...launch, command: 'taskset', args: ['-c', `${core}`, launch.command, ...launch.args] }
}
