/** A worker process of a benchmark. It adds freezing, timestamps and a log of observations to the process harness. */
import type { ManagedProcess, ProcessOwner } from '../../harness/process.ts'
import type { ArgsOf, ResultOf } from '../../harness/serve-requests.ts'
import { machineMs } from './clock.ts'
import { EventLog } from './event-log.ts'
import type { Observation, WorkerRequests } from './protocol.ts'

const EXIT_TIMEOUT_MS = 5_000
/** Benchmarks run on a trusted network, so the warning about unencrypted traffic is only noise. */
export const NO_INSECURE_WARNING = '--disable-warning=SHOAL_INSECURE'

export interface WorkerLaunch {
  readonly file: string
  readonly name: string
  readonly owner: ProcessOwner
  /** A command prefix that replaces itself with Node.js, such as `nsenter` or `taskset`. */
  readonly wrapper?: readonly string[]
}

/** Every worker program accepts `close`, and exits when it has handled that request. */
type Closable = Pick<WorkerRequests, 'close'>

export class Worker<Requests extends Closable = WorkerRequests> {
  readonly name: string
  readonly #process: ManagedProcess<Requests>
  readonly #log = new EventLog<Observation>()
  #isFrozen = false

  constructor({ file, name, owner, wrapper: enter = [] }: WorkerLaunch) {
    this.name = name
    this.#process = owner.fork(file, {
      name,
      wrapper: enter,
      execArgv: [NO_INSECURE_WARNING],
      stdin: 'pipe',
      stderr: 'inherit',
    })
    this.#process.onEvent<readonly Observation[]>((batch) => this.#log.add(batch))
  }

  get observations(): readonly Observation[] {
    return this.#log.events
  }

  /** False if the process has exited or is frozen. */
  get isResponsive(): boolean {
    return this.#process.isRunning && !this.#isFrozen
  }

  request<Name extends keyof Requests & string>(
    name: Name,
    ...args: ArgsOf<Requests[Name]>
  ): Promise<ResultOf<Requests[Name]>> {
    return this.#process.request(name, ...args)
  }

  requestWithin<Name extends keyof Requests & string>(
    timeoutMs: number,
    name: Name,
    ...args: ArgsOf<Requests[Name]>
  ): Promise<ResultOf<Requests[Name]>> {
    return this.#process.requestWithin(timeoutMs, name, ...args)
  }

  /** Resolves with the first time from `since` on at which the worker observed `what`, or `undefined` at the deadline. */
  observedAt(what: string, since: number, deadlineAt: number): Promise<number | undefined> {
    return this.#log.timeOf((event) => event.what === what && event.at >= since, deadlineAt)
  }

  /** Kills the process. Like `freeze()` and `resume()`, it returns the time just before the action. */
  kill(): number {
    const at = machineMs()
    this.#process.signal('SIGKILL')
    return at
  }

  /**
   * The process keeps its sockets open, but runs no code until `resume()`. To other nodes this looks like SIGSTOP, which
   * Windows does not have.
   */
  async freeze(this: Worker): Promise<number> {
    const at = machineMs()
    this.#isFrozen = true
    await this.request('freeze')
    return at
  }

  resume(): number {
    const at = machineMs()
    if (this.#isFrozen) this.#process.child.stdin?.write('\n')
    this.#isFrozen = false
    return at
  }

  /** Asks the worker to exit, and kills it if it has not exited after five seconds. */
  async stop(): Promise<void> {
    this.resume()
    // The worker may exit before it replies.
    this.#process.request('close', ...([] as ArgsOf<Requests['close']>)).catch(() => this.kill())
    await this.#process.killAfter(EXIT_TIMEOUT_MS)
  }
}
