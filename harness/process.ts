/**
 * Starts, talks to and ends the child processes of tests and benchmarks.
 *
 * A `ProcessOwner` starts every process and kills those that are left at the end. A forked Node.js program answers
 * requests with `serveRequests()` from `serve-requests.ts`, which also makes the program exit if its parent dies.
 */
import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bundle } from './bundle.ts'
import type { ArgsOf, ChildMessage, Request, RequestTable, ResultOf } from './serve-requests.ts'

/** Only guards against a hang. A busy machine must never reach this timeout. */
const REQUEST_TIMEOUT_MS = 60_000
const STDERR_CHARS_MAX = 16_000
/** The name of a temporary folder contains the pid of the process that created the folder. */
const FOLDER_NAME = /^shoal-harness-(\d+)-/

export interface SpawnSettings extends Pick<SpawnOptions, 'stdio' | 'env' | 'cwd'> {
  /** Identifies the process in error messages. Default: the command. */
  readonly name?: string
}

export interface ForkSettings {
  /** Identifies the process in error messages. Default: the file. */
  readonly name?: string
  readonly args?: readonly string[]
  /** Options for Node.js itself, such as `--expose-gc`. */
  readonly execArgv?: readonly string[]
  /** A command prefix that replaces itself with Node.js, such as `nsenter` or `taskset`. */
  readonly wrapper?: readonly string[]
  /** Default `ignore`. */
  readonly stdin?: 'pipe' | 'ignore'
  /** Default `pipe`, which collects the output in `ManagedProcess.stderr`. */
  readonly stderr?: 'pipe' | 'inherit'
}

export interface ExitStatus {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** Says how the process ended, for error messages. */
  readonly description: string
}

/** One child process. `Requests` lists the requests that the process answers over IPC, if it was forked. */
export class ManagedProcess<Requests extends RequestTable = RequestTable> {
  readonly name: string
  /** Gives access to the standard streams. */
  readonly child: ChildProcess
  /** Resolves when the process has exited or has failed to start. It never rejects. */
  readonly exited: Promise<ExitStatus>
  readonly #pending = new Map<number, (outcome: { readonly value: unknown } | { readonly error: string }) => void>()
  #nextId = 1
  #stderr = ''

  constructor(command: string, args: readonly string[], { name = command, ...options }: SpawnSettings = {}) {
    this.name = name
    this.child = spawn(command, args, options)
    this.child.stdin?.on('error', () => {}) // A write fails if the process has exited, which `exited` reports.
    this.child.stderr?.on('data', (chunk: Buffer) => {
      this.#stderr = `${this.#stderr}${chunk}`.slice(-STDERR_CHARS_MAX)
    })
    this.child.on('message', (message: ChildMessage) => {
      if (message.kind === 'result' || message.kind === 'error') this.#pending.get(message.id)?.(message)
    })
    this.exited = new Promise((resolve) => {
      this.child.once('exit', (code, signal) => resolve({ code, signal, description: `exited with ${signal ?? code}` }))
      this.child.on('error', (error) => {
        if (this.pid === undefined) resolve({ code: null, signal: null, description: `did not start: ${error}` })
      })
    })
    void this.exited.then(({ description }) => {
      for (const settle of this.#pending.values()) settle({ error: `the process ${description}` })
    })
  }

  get pid(): number | undefined {
    return this.child.pid
  }

  /** True until the process exits, even while it is suspended by SIGSTOP. */
  get isRunning(): boolean {
    return this.pid !== undefined && this.child.exitCode === null && this.child.signalCode === null
  }

  /** The most recent output on stderr, if that stream is piped. */
  get stderr(): string {
    return this.#stderr
  }

  /** Rejects if the handler throws, if the process exits, or if no reply arrives within a minute. */
  request<Name extends keyof Requests & string>(
    name: Name,
    ...args: ArgsOf<Requests[Name]>
  ): Promise<ResultOf<Requests[Name]>> {
    return this.requestWithin(REQUEST_TIMEOUT_MS, name, ...args)
  }

  /** Like `request()`, with another timeout. A timeout of `Infinity` waits as long as the process runs. */
  requestWithin<Name extends keyof Requests & string>(
    timeoutMs: number,
    name: Name,
    ...args: ArgsOf<Requests[Name]>
  ): Promise<ResultOf<Requests[Name]>> {
    const id = this.#nextId++
    return new Promise((resolve, reject) => {
      const fail = (error: string): void => this.#pending.get(id)?.({ error })
      const timer = Number.isFinite(timeoutMs)
        ? setTimeout(fail, timeoutMs, `no reply within ${timeoutMs} ms`)
        : undefined
      this.#pending.set(id, (outcome) => {
        clearTimeout(timer)
        this.#pending.delete(id)
        if ('error' in outcome)
          reject(new Error(`${this.name}: '${name}' failed: ${outcome.error}\n${this.#stderr}`.trim()))
        else resolve(outcome.value as ResultOf<Requests[Name]>)
      })
      if (!this.isRunning)
        void this.exited.then(({ description }) => fail(`the process is not running: it ${description}`))
      else if (!this.child.connected) fail('the process is not running')
      else this.child.send({ id, name, args } satisfies Request, (error) => error && fail(String(error)))
    })
  }

  /** Receives what the process sends with `sendEvent()`. */
  onEvent<Event>(listener: (event: Event) => void): void {
    this.child.on('message', (message: ChildMessage) => {
      if (message.kind === 'event') listener(message.event as Event)
    })
  }

  /** Does nothing if the process is not running. */
  signal(signal: NodeJS.Signals): void {
    if (this.isRunning) this.child.kill(signal)
  }

  /** Sends the signal and waits for the process to exit. The default, SIGKILL, also ends a suspended process. */
  kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<ExitStatus> {
    this.signal(signal)
    return this.exited
  }

  /** Waits for the process to exit by itself, and kills the process if that takes longer than `graceMs`. */
  async killAfter(graceMs: number): Promise<void> {
    const timer = setTimeout(() => this.signal('SIGKILL'), graceMs)
    await this.exited
    clearTimeout(timer)
  }
}

/** Owns the processes and temporary folders of one test file or one benchmark run. */
export class ProcessOwner {
  readonly #processes = new Set<Pick<ManagedProcess, 'kill'>>()
  readonly #folders: string[] = []
  #isReleased = false

  /** Starts any command. After `release()`, the new process is killed at once. */
  spawn<Requests extends RequestTable = RequestTable>(
    command: string,
    args: readonly string[],
    settings?: SpawnSettings,
  ): ManagedProcess<Requests> {
    const started = new ManagedProcess<Requests>(command, args, settings)
    this.#processes.add(started)
    void started.exited.then(() => this.#processes.delete(started))
    if (this.#isReleased) started.signal('SIGKILL')
    return started
  }

  /** Starts a Node.js program with an IPC channel. */
  fork<Requests extends RequestTable = RequestTable>(
    file: string,
    { name = file, args = [], execArgv = [], wrapper = [], stdin = 'ignore', stderr = 'pipe' }: ForkSettings = {},
  ): ManagedProcess<Requests> {
    const [command = process.execPath, ...rest] = [...wrapper, process.execPath, ...execArgv, file, ...args]
    return this.spawn(command, rest, { name, stdio: [stdin, 'ignore', stderr, 'ipc'] })
  }

  /** Bundles a program, given by its path from the project root, and returns the path of the bundle. */
  async bundle(source: string): Promise<string> {
    return (await bundle(source, this.createFolder())).file
  }

  /** Creates a temporary folder, which is removed when the owner is released. */
  createFolder(): string {
    const folder = mkdtempSync(join(tmpdir(), `shoal-harness-${process.pid}-`))
    this.#folders.push(folder)
    return folder
  }

  /** Kills all processes, waits until they have exited, and removes all folders. */
  async stop(): Promise<void> {
    await Promise.all([...this.#processes].map((each) => each.kill()))
    this.release()
  }

  /** Like `stop()`, but without waiting, so that it works in a handler of the `exit` event. */
  release(): void {
    this.#isReleased = true
    for (const each of this.#processes) void each.kill()
    for (const folder of this.#folders.splice(0)) rmSync(folder, { recursive: true, force: true })
  }
}

/** Removes the temporary folders of owners whose process was killed before it could clean up. */
export function removeStaleFolders(): void {
  for (const name of readdirSync(tmpdir())) {
    const pid = FOLDER_NAME.exec(name)?.[1]
    if (pid !== undefined && !isAlive(Number(pid))) rmSync(join(tmpdir(), name), { recursive: true, force: true })
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM' // The process exists, but belongs to another user.
  }
}
