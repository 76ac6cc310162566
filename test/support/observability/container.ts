/** Simulates the memory usage and the limits of a Linux container, on any system. */
import fs from 'node:fs'
import { vi } from 'vitest'

export interface Container {
  usedMib: number
  /** The limit that Node.js reports, or 0. */
  reportedMib: number
  /** The kernel's list of the cgroups of the process. */
  cgroups?: string
  /** The files below the mount point of the cgroups. */
  files?: Readonly<Record<string, string>>
  isUnreadable?: boolean
}

/** Changes to the returned object apply at once. `vi.restoreAllMocks()` ends the simulation. */
export function simulateContainer(initial: Container): Container {
  const container = { ...initial }
  const { readFileSync } = fs
  const contentOf = (path: string): string | undefined => {
    if (container.isUnreadable) return undefined
    if (path === '/proc/self/status') return `Name:\tnode\nRssAnon:\t  ${container.usedMib * 1_024} kB\n`
    return path === '/proc/self/cgroup'
      ? container.cgroups
      : container.files?.[path.replace(/^\/sys\/fs\/cgroup\/+/, '')]
  }
  vi.spyOn(process, 'constrainedMemory').mockImplementation(() =>
    container.isUnreadable ? 0 : container.reportedMib * 2 ** 20,
  )
  vi.spyOn(fs, 'readFileSync').mockImplementation((path, options) => {
    if (!/^\/(proc|sys)\//.test(String(path))) return readFileSync(path, options)
    const content = contentOf(String(path))
    if (content === undefined) throw new Error(`cannot read ${path}`)
    return content
  })
  return container
}
