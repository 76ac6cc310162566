/** Runs one line of a Procfile: prefixes its output, reports how it ends, and stops or restarts it on request. */
import { createInterface } from 'node:readline'
import type { Environment } from '../../node/options/environment.ts'
import type { Screen } from '../screen.ts'
import { planLaunch } from './launch.ts'
import { ProcessTree } from './process-tree.ts'
import { withoutKeys } from './procfile.ts'

interface ProcessOptions {
  readonly command: string
  /** The start of each output line. */
  readonly prefix: string
  readonly cwd: string
  readonly env: Environment
}

/** The time between the request to stop and the kill. It is longer than a node needs to leave and run its stop hooks. */
const STOP_GRACE_MS = 20_000

export class SupervisedProcess {
  /** Whether the latest run failed before it was asked to stop. */
  hasFailed = false
  /** Settles when the process has ended and no restart is pending. It is undefined after that. */
  running: Promise<void> | undefined
  readonly #options: ProcessOptions
  readonly #screen: Screen
  #tree: ProcessTree | undefined
  /** Set once the current run has been asked to stop. */
  #killTimer: NodeJS.Timeout | undefined
  #mustStart = false

  constructor(options: ProcessOptions, screen: Screen) {
    this.#options = options
    this.#screen = screen
  }

  /** Starts the process. If it is running, it is stopped first. */
  start(): void {
    this.#mustStart = true
    if (this.running === undefined) {
      this.running = this.#runWhileWanted()
      return
    }
    this.stop()
    // Windows cannot send Ctrl-C to a single process.
    if (process.platform === 'win32') this.kill()
  }

  stop(): void {
    this.#tree?.stop()
    this.#killTimer ??= this.#tree && setTimeout(() => this.#killOverdue(), STOP_GRACE_MS)
  }

  kill(): void {
    this.#tree?.kill()
  }

  #killOverdue(): void {
    this.#note(`did not stop within ${STOP_GRACE_MS / 1_000} s, and is killed`)
    this.kill()
  }

  async #runWhileWanted(): Promise<void> {
    do {
      this.#mustStart = false
      await this.#run().catch((error: Error) => {
        this.hasFailed = true
        this.#note(`could not be started: ${error.message}`)
      })
    } while (this.#mustStart && !this.#screen.signal.aborted)
    this.running = undefined
  }

  async #run(): Promise<void> {
    const { command, prefix, cwd, env } = this.#options
    const launch = planLaunch(command, cwd, env, process.platform)
    const tree = new ProcessTree(launch, cwd)
    this.#tree = tree
    try {
      const pid = `${launch.hasShell ? 'shell ' : ''}pid ${tree.child.pid}`
      const addresses = ['SHOAL_BIND', 'SHOAL_HEALTH_BIND', 'PORT'].filter((name) => env[name])
      this.#note(`${withoutKeys(command)} (${[pid, ...addresses.map((name) => `${name}=${env[name]}`)].join(', ')})`)
      for (const input of [tree.child.stdout, tree.child.stderr])
        createInterface({ input }).on('line', (line) => this.#screen.print(`${prefix} ${line}`))
      const status = await tree.closed()
      this.hasFailed = status !== 0 && this.#killTimer === undefined && !isCtrlC(status)
      this.#note(typeof status === 'number' ? `exited with code ${status}` : `was terminated by ${status}`)
      this.stop() // The command may have left processes in the background.
      await tree.emptied()
    } finally {
      clearTimeout(this.#killTimer)
      this.#killTimer = undefined
      this.#tree = undefined
    }
  }

  #note(text: string): void {
    this.#screen.note(`${this.#options.prefix} ${text}`)
  }
}

/** On Windows, a process can exit with STATUS_CONTROL_C_EXIT before `shoal up` has handled the same Ctrl-C. */
function isCtrlC(status: number | string): boolean {
  return status === 0xc000013a
}
