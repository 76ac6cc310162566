/**
 * Starts a command and stops it together with all of its descendants.
 *
 * On POSIX systems the command gets its own process group, so that it receives signals only from `shoal up` and not also
 * from the terminal. Windows has neither groups nor signals to send. There the command shares the console, which delivers
 * Ctrl-C to every process, and `taskkill` terminates the tree.
 */
import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Launch } from './launch.ts'

const IS_WINDOWS = process.platform === 'win32'
const POLL_MS = 25
const TOOL_TIMEOUT_MS = 10_000
/** How long the output is still read after a kill. A process that has left the tree may keep the pipes open forever. */
const LAST_OUTPUT_MS = 1_000

export class ProcessTree {
  readonly child: ChildProcessWithoutNullStreams
  /** The command's process group, and the groups that its descendants have created. */
  readonly #groups = new Set<number>()
  #isStopping = false
  #isKilled = false

  constructor({ command, args, env }: Launch, cwd: string) {
    // The standard input stays open, because watchers such as those of esbuild and Tailwind exit when it ends.
    this.child =
      args === undefined
        ? spawn(command, { cwd, env, shell: true, detached: !IS_WINDOWS })
        : spawn(command, [args], { cwd, env, argv0: `"${command}"`, windowsVerbatimArguments: true })
    if (!IS_WINDOWS && this.child.pid !== undefined) this.#groups.add(this.child.pid)
    this.child.on('exit', (_code, signal) => {
      // An empty group is forgotten at once, because its id can be reused while a daemon keeps the output open.
      this.#signal(0)
      // Shells and runners such as npx cannot forward a fatal signal, so it is repeated for their descendants.
      if (signal !== null) this.#signalOnce(signal)
    })
  }

  /** Resolves with the exit code or signal of the command, once its output has ended. */
  async closed(): Promise<number | NodeJS.Signals> {
    const [code, signal] = await once(this.child, 'close')
    return code ?? signal
  }

  /** Resolves when the descendants have exited too, or have been killed. */
  async emptied(): Promise<void> {
    while (!this.#isKilled && this.#signal(0)) await sleep(POLL_MS)
  }

  /** Asks the processes to exit. On Windows, only a Ctrl-C in the console can do that. */
  stop(): void {
    // After Ctrl-C, a batch file asks "Terminate batch job (Y/N)?" and waits until its input ends.
    if (IS_WINDOWS) this.child.stdin.destroy()
    else this.#signalOnce('SIGTERM')
  }

  /** Terminates the processes at once. It is synchronous, so that it also works while this process exits. */
  kill(): void {
    const { child } = this
    this.#isKilled = true
    if (!IS_WINDOWS) {
      this.#findGroups()
      this.#signal('SIGKILL')
    } else if (this.#isRunning()) {
      const taskkill = join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'taskkill.exe')
      spawnSync(taskkill, ['/F', '/T', '/PID', String(child.pid)], { stdio: 'ignore', timeout: TOOL_TIMEOUT_MS })
      child.kill()
    }
    setTimeout(() => {
      for (const output of [child.stdout, child.stderr]) output.destroy()
    }, LAST_OUTPUT_MS).unref()
  }

  /** After the command has exited, its pid may belong to another process. */
  #isRunning(): boolean {
    return this.child.pid !== undefined && this.child.exitCode === null && this.child.signalCode === null
  }

  /** A second signal would make a node skip its graceful shutdown. */
  #signalOnce(signal: NodeJS.Signals): void {
    if (this.#isStopping) return
    this.#isStopping = true
    this.#findGroups()
    this.#signal(signal)
  }

  /** Returns whether any process is left. */
  #signal(signal: NodeJS.Signals | 0): boolean {
    for (const group of this.#groups) {
      try {
        process.kill(-group, signal)
      } catch {
        this.#groups.delete(group) // All processes of the group have exited.
      }
    }
    return this.#groups.size > 0
  }

  /** Adds the groups of detached descendants. Without `ps`, only the command's own group is known. */
  #findGroups(): void {
    if (!this.#signal(0)) return
    const processes = ps(['-A', '-o', 'pid=', '-o', 'ppid=', '-o', 'pgid='])
    // The iteration also visits the groups that it adds.
    for (const group of this.#groups) {
      const members = new Set(processes.filter(([, , pgid]) => pgid === group).map(([pid]) => pid))
      for (const [, parent, pgid = 0] of processes) if (members.has(parent) && pgid > 1) this.#groups.add(pgid)
    }
  }
}

/** Whether this process is a background job of its terminal, which would suspend the process if it read any input. */
export function isBackgroundJob(): boolean {
  if (IS_WINDOWS || process.stdin.isTTY !== true) return false
  const [group, foreground] = ps(['-o', 'pgid=', '-o', 'tpgid=', '-p', String(process.pid)])[0] ?? []
  return foreground !== undefined && group !== foreground
}

/** Returns the numeric columns of each line, or no lines if `ps` is not installed. */
function ps(args: readonly string[]): number[][] {
  const output: string | null = spawnSync('ps', args, { encoding: 'utf8', timeout: TOOL_TIMEOUT_MS }).stdout
  return (output?.match(/.+/g) ?? []).map((line) => line.trim().split(/\s+/).map(Number))
}
