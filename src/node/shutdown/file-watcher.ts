/**
 * Detects a development tool that restarts this process whenever a file is saved. Such a tool starts the new version
 * only after the old process has exited.
 */

const PS_TIMEOUT_MS = 1_000

/**
 * Whether this process was started by `tsx watch` or `node --watch`. A plain `tsx` does not count. Neither does a
 * watcher in production, because it forwards the signal of a deploy, which looks the same as a restart.
 */
export function runsUnderFileWatcher(): boolean {
  if (process.env['NODE_ENV'] === 'production') return false
  // `node --watch` sets this variable, but the processes that the watched program starts inherit it too.
  if (process.env['WATCH_REPORT_DEPENDENCIES'] !== undefined && / --watch(?:-path)?[ =]/.test(parentCommandLine()))
    return true
  // tsx starts a program with the same arguments and environment in both modes. Only its own command line differs.
  const isTsx = process.execArgv.some((argument) => /[\\/]tsx[\\/]dist[\\/]preflight\.cjs$/.test(argument))
  return isTsx && isTsxWatchCommand(parentCommandLine())
}

/** Whether `watch` is the first argument of tsx in this command line. */
export function isTsxWatchCommand(commandLine: string): boolean {
  return /(?:^|[ /])tsx(?:\/dist\/cli\.mjs)? (\S+)/.exec(commandLine)?.[1] === 'watch'
}

function parentCommandLine(): string {
  try {
    if (process.platform === 'linux') {
      const { readFileSync } = process.getBuiltinModule('node:fs')
      return readFileSync(`/proc/${process.ppid}/cmdline`, 'utf8').replaceAll('\0', ' ')
    }
    const { execFileSync } = process.getBuiltinModule('node:child_process')
    const options = { encoding: 'utf8', timeout: PS_TIMEOUT_MS, stdio: 'pipe' } as const
    return execFileSync('ps', ['-ww', '-o', 'args=', '-p', String(process.ppid)], options)
  } catch {
    return '' // The parent is unknown, so the shutdown keeps its full time limits.
  }
}
