/** Finds the memory limits of this process in the files of Linux's cgroups, version 1 or 2. */

const ROOT = '/sys/fs/cgroup'

/** Returns the lowest limit of the cgroup and its parents, or Infinity. `read` returns '' for an unreadable file. */
export function hardLimitBytes(read: (path: string) => string): number {
  const version1 = version1Limits(read)
  if (version1 !== undefined) return version1.hardBytes
  const segments = (/^0::(.*)/m.exec(read('/proc/self/cgroup'))?.[1] ?? '').split('/')
  const folders = segments.map((_, depth) => ROOT + segments.slice(0, depth + 1).join('/'))
  return Math.min(...folders.map((folder) => parseLimit(read(`${folder}/memory.max`))))
}

/** Returns undefined unless version 1 controls the memory. A value that is not set is huge or Infinity. */
export function version1Limits(
  read: (path: string) => string,
): { hardBytes: number; reservedBytes: number } | undefined {
  const path = /^\d+:memory:(.*)/m.exec(read('/proc/self/cgroup'))?.[1]
  if (path === undefined) return undefined
  // A container sees the path that its cgroup has on the host, but that cgroup is mounted as the root.
  const readOwn = (file: string): string => read(`${ROOT}/memory${path}/${file}`) || read(`${ROOT}/memory/${file}`)
  const hard = /^hierarchical_memory_limit (\d+)/m.exec(readOwn('memory.stat'))?.[1] ?? readOwn('memory.limit_in_bytes')
  return { hardBytes: parseLimit(hard), reservedBytes: parseLimit(readOwn('memory.soft_limit_in_bytes')) }
}

function parseLimit(text: string): number {
  return Number(text) || Number.POSITIVE_INFINITY
}
