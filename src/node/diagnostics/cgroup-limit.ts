/** Finds the hard memory limit of this process in the files of Linux's cgroups, version 1 or 2. */

const ROOT = '/sys/fs/cgroup'

/** Returns the lowest limit of the cgroup and its parents, or Infinity. `read` returns '' for an unreadable file. */
export function hardLimitBytes(read: (path: string) => string): number {
  const cgroups = read('/proc/self/cgroup')
  const version1Path = /^\d+:memory:(.*)/m.exec(cgroups)?.[1]
  if (version1Path !== undefined) {
    // A container sees the path that its cgroup has on the host, but that cgroup is mounted as the root.
    const stats = read(`${ROOT}/memory${version1Path}/memory.stat`) || read(`${ROOT}/memory/memory.stat`)
    const ownLimit = read(`${ROOT}/memory/memory.limit_in_bytes`)
    return parseLimit(/^hierarchical_memory_limit (\d+)/m.exec(stats)?.[1] ?? ownLimit)
  }
  const segments = (/^0::(.*)/m.exec(cgroups)?.[1] ?? '').split('/')
  const folders = segments.map((_, depth) => ROOT + segments.slice(0, depth + 1).join('/'))
  return Math.min(...folders.map((folder) => parseLimit(read(`${folder}/memory.max`))))
}

function parseLimit(text: string): number {
  return Number(text) || Number.POSITIVE_INFINITY
}
