/** Runs processes under the memory limit of a container. It needs root, and version 1 of Linux's cgroups. */
import { accessSync, constants, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { tryOrUndefined } from '../src/base/errors.ts'

/** Moves the shell into the cgroup, and replaces the shell by the command. */
const ENTER = 'echo $$ > "$0/cgroup.procs" && exec "$@"'

export const CGROUPS_NEEDED = 'A real limit needs root, and the memory controller of cgroups version 1.'

export function hasCgroups(): boolean {
  return ownCgroup('memory') !== undefined
}

/** Creates cgroups below those of this process, so that the limits of this process still apply. */
export class Cgroups {
  readonly #folders: string[] = []

  /** Returns the words to put before a command. Each call creates a cgroup. */
  withMemory(mib: number): string[] {
    return this.#create('memory', 'memory.limit_in_bytes', mib * 2 ** 20)
  }

  /** Returns the most memory that each cgroup has used, in the order of their creation. */
  peaksMib(): number[] {
    const peaks = this.#folders.map((folder) => readFileSync(join(folder, 'memory.max_usage_in_bytes'), 'utf8'))
    return peaks.map((bytes) => Math.round(Number(bytes) / 2 ** 20))
  }

  /** Removes the cgroups whose processes have exited. */
  remove(): void {
    for (const folder of this.#folders) tryOrUndefined(() => rmdirSync(folder))
  }

  #create(controller: string, file: string, limit: number): string[] {
    const parent = ownCgroup(controller)
    if (parent === undefined) throw new Error(CGROUPS_NEEDED)
    const folder = mkdtempSync(join(parent, 'shoal-'))
    this.#folders.push(folder)
    writeFileSync(join(folder, file), String(limit))
    return ['sh', '-c', ENTER, folder]
  }
}

/** Returns undefined unless this process may create cgroups for the controller. */
function ownCgroup(controller: string): string | undefined {
  return tryOrUndefined(() => {
    const lines = readFileSync('/proc/self/cgroup', 'utf8').split('\n')
    const path = lines.map((line) => line.split(':')).find(([, names]) => names?.split(',').includes(controller))?.[2]
    if (path === undefined) return undefined
    const folder = join('/sys/fs/cgroup', controller, path)
    accessSync(folder, constants.W_OK)
    return folder
  })
}
