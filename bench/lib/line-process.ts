/**
 * Drives the peer programs, which exchange one JSON object per line as described in `bench/peers/program.mjs`. They
 * cannot use Node.js IPC, because some are written in Go or Erlang.
 */

import { createInterface } from 'node:readline'
import type { ManagedProcess, ProcessOwner } from '../../harness/process.ts'
import { machineMs } from './clock.ts'
import { EventLog } from './event-log.ts'

export type Report = Readonly<Record<string, string | number>>

export interface Launch {
  readonly command: string
  readonly args: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** Converts output lines to reports, for a third-party program that does not speak the protocol. */
  readonly translate?: (line: string, at: number) => Report | undefined
}

export interface PeerObservation {
  readonly what: string
  readonly name: string
  readonly at: number
}

interface PendingCommand {
  readonly answer: string
  readonly resolve: (report: Report) => void
  readonly reject: (error: Error) => void
}

const ANSWER_TIMEOUT_MS = 60_000
const END_TIMEOUT_MS = 3_000
const OUTPUT_CHARS_MAX = 2_000

export class LineProcess {
  readonly #process: ManagedProcess
  readonly #log = new EventLog<PeerObservation>()
  readonly #unclaimed: Report[] = []
  #pending: PendingCommand | undefined
  #output = ''

  constructor(owner: ProcessOwner, { command, args, env, translate }: Launch) {
    const read = translate ?? ((line: string) => JSON.parse(line) as Report)
    this.#process = owner.spawn(command, args, { env: { ...process.env, ...env }, stdio: 'pipe' })
    void this.#process.exited.then(({ description }) => this.#fail(description))
    const lines = createInterface({ input: this.#process.child.stdout as NodeJS.ReadableStream })
    lines.on('line', (line) => {
      const report = read(line, machineMs())
      if (report !== undefined) this.#handleReport(report)
      if (translate !== undefined) this.#output = `${this.#output}${line}\n`.slice(-OUTPUT_CHARS_MAX)
    })
  }

  get isRunning(): boolean {
    return this.#process.isRunning
  }

  get seen(): readonly PeerObservation[] {
    return this.#log.events
  }

  /** Sends a command and waits for the report whose `event` is `answer`. Only one command may be pending. */
  request(command: Report, answer: string): Promise<Report> {
    this.#process.child.stdin?.write(`${JSON.stringify(command)}\n`)
    return this.waitFor(answer)
  }

  waitFor(answer: string, limitMs: number = ANSWER_TIMEOUT_MS): Promise<Report> {
    const early = this.#unclaimed.findIndex(({ event }) => event === answer)
    if (early >= 0) return Promise.resolve(this.#unclaimed.splice(early, 1)[0] as Report)
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.#fail(`no '${answer}' within ${limitMs} ms`), limitMs)
      const settle = <T>(done: (value: T) => void): ((value: T) => void) => {
        return (value) => {
          clearTimeout(timer)
          this.#pending = undefined
          done(value)
        }
      }
      this.#pending = { answer, resolve: settle(resolve), reject: settle(reject) }
      if (!this.isRunning) this.#fail('is not running')
    })
  }

  /**
   * Resolves with the first time from `since` on at which the program observed the event, or with `undefined` at
   * `untilMs`.
   */
  observedAt({ what, name, at: since }: PeerObservation, untilMs: number): Promise<number | undefined> {
    return this.#log.timeOf((seen) => seen.what === what && seen.name === name && seen.at >= since, untilMs)
  }

  /** Sends a signal, and returns the time just before the signal. */
  signal(name: NodeJS.Signals): number {
    const at = machineMs()
    this.#process.signal(name)
    return at
  }

  /**
   * Closes stdin, which makes the program exit. Kills the program if `graceful` is false or if it does not exit in
   * time.
   */
  async end(graceful = true): Promise<void> {
    if (!this.isRunning) return
    this.#process.child.stdin?.end()
    await (graceful ? this.#process.killAfter(END_TIMEOUT_MS) : this.#process.kill())
  }

  #handleReport(report: Report): void {
    const { event, what, name, at } = report
    if (event === 'saw') this.#log.add([{ what: String(what), name: String(name), at: Number(at) }])
    else if (event === 'failed') this.#fail(String(report['message']))
    else if (this.#pending?.answer === event) this.#pending?.resolve(report)
    else this.#unclaimed.push(report)
  }

  #fail(reason: string): void {
    const output = `${this.#output}${this.#process.stderr}`.slice(-OUTPUT_CHARS_MAX).trim()
    this.#pending?.reject(new Error(output === '' ? reason : `${reason}; its output: ${output}`))
  }
}

/** The peer programs of the current measurement, which are stopped together before the next measurement. */
export class PeerProcesses {
  readonly #owner: ProcessOwner
  readonly #processes = new Set<LineProcess>()

  constructor(owner: ProcessOwner) {
    this.#owner = owner
  }

  start(launch: Launch): LineProcess {
    const started = new LineProcess(this.#owner, launch)
    this.#processes.add(started)
    return started
  }

  async endAll(graceful = true): Promise<void> {
    await Promise.all([...this.#processes].map((process) => process.end(graceful)))
    this.#processes.clear()
  }
}
