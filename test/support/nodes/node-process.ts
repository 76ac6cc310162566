/**
 * Runs nodes in child processes, which tests control over IPC and with signals. `NodeProcesses` owns the processes.
 * They also exit by themselves if the test's process dies.
 */

import { dirname } from 'node:path'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { ArgsOf, ResultOf } from '../../../harness/serve-requests.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { until } from '../until.ts'
import type { NodeRequests, View } from './node-protocol.ts'

export class NodeProcess {
  readonly name: string
  readonly #process: ManagedProcess<NodeRequests>

  constructor(process: ManagedProcess<NodeRequests>) {
    this.name = process.name
    this.#process = process
  }

  get pid(): number | undefined {
    return this.#process.pid
  }

  get isRunning(): boolean {
    return this.#process.isRunning
  }

  /** The output on stderr, which is empty unless something went wrong. */
  get stderr(): string {
    return this.#process.stderr
  }

  /** Rejects if the worker throws, exits, or does not reply within a minute. */
  request<Name extends keyof NodeRequests>(
    name: Name,
    ...args: ArgsOf<NodeRequests[Name]>
  ): Promise<ResultOf<NodeRequests[Name]>> {
    return this.#process.request(name, ...args)
  }

  /** Sends SIGSTOP. The process keeps its sockets open, but does not run. */
  pause(): void {
    this.#process.signal('SIGSTOP')
  }

  resume(): void {
    this.#process.signal('SIGCONT')
  }

  /** Sends SIGKILL, which also ends a suspended process, and waits for the exit. */
  async kill(): Promise<void> {
    await this.#process.kill()
  }

  /** Sends SIGTERM, which makes the node leave gracefully. Resolves with the signal that ended the process. */
  async terminate(): Promise<NodeJS.Signals | null> {
    return (await this.#process.kill('SIGTERM')).signal
  }
}

/** The processes of one test file. */
export class NodeProcesses {
  readonly #owner: ProcessOwner
  readonly #file: string
  readonly #all = new Set<NodeProcess>()
  readonly #cluster = `test-${process.pid}`

  private constructor(owner: ProcessOwner, file: string) {
    this.#owner = owner
    this.#file = file
  }

  /** Bundles the worker program once, so that each process starts quickly. */
  static async prepare(): Promise<NodeProcesses> {
    const owner = new ProcessOwner()
    return new NodeProcesses(owner, await owner.bundle('test/support/nodes/node-worker.ts'))
  }

  /**
   * Forks a process and starts its node, by default on a free loopback port. `enter` is a command prefix that replaces
   * itself with Node.js, such as `nsenter`.
   */
  async start(
    name: string,
    options: NodeOptions = {},
    enter: readonly string[] = [],
  ): Promise<{ process: NodeProcess; address: string; rpcAddress: string }> {
    const process = this.fork(name, enter)
    const started = await process.request('start', { cluster: this.#cluster, name, bind: '127.0.0.1:0', ...options })
    return { process, ...started }
  }

  /** Forks a process, whose node the caller starts with the request `start`. */
  fork(name: string, enter: readonly string[]): NodeProcess {
    const process = new NodeProcess(this.#owner.fork(this.#file, { name, wrapper: enter, execArgv: ['--expose-gc'] }))
    this.#all.add(process)
    return process
  }

  /** A temporary folder for files of the processes. `stop()` removes it. */
  get folder(): string {
    return dirname(this.#file)
  }

  /** The default cluster name of the nodes. */
  get cluster(): string {
    return this.#cluster
  }

  get running(): readonly NodeProcess[] {
    return [...this.#all].filter((process) => process.isRunning)
  }

  /** Waits until the condition holds for the view of each of these processes. */
  async untilAll(
    what: string,
    processes: readonly NodeProcess[],
    holds: (view: View) => boolean,
    within = 25_000,
  ): Promise<void> {
    let views: readonly View[] = []
    const poll = async (): Promise<boolean> => {
      views = await Promise.all(processes.map((process) => process.request('view')))
      return views.every(holds)
    }
    await until(what, poll, { within, show: () => views })
  }

  async stop(): Promise<void> {
    await this.#owner.stop()
  }
}
