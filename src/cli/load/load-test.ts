/**
 * `shoal bench <service.method>` calls a method of the application under load. The calls go through a real client, so
 * they use its load balancer, failover and retries.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { platform } from 'node:os'
import { systemClock } from '../../base/clock.ts'
import { WITH_A_STREAM } from '../../base/message-phrases.ts'
import { systemRuntime } from '../../base/runtime.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import { type Client, startClient } from '../../client/create-client.ts'
import type { CallTrace } from '../../rpc/index.ts'
import { CliError } from '../cli-error.ts'
import { otherServicesHint } from '../commands/services.ts'
import { pollChanges } from '../commands/watch.ts'
import { callerName } from '../connect-client.ts'
import { checkHeaders, readTls } from '../rpc-client.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { formatNames, formatNumber, jsonLine } from '../text.ts'
import { RELIABLE_CALLS_MIN } from './capacity.ts'
import type { Arguments } from './load-arguments.ts'
import { LoadGenerator, type SentCall } from './load-generator.ts'
import type { LoadOptions } from './load-options.ts'
import { createReport, exceededLimits, printReport } from './load-report.ts'
import { type Failure, LoadResults } from './load-results.ts'

/** `callTimeoutMs` replaces the timeout that the method declares. */
type LoadSettings = Settings & { readonly callTimeoutMs: number | undefined }

const CALL_STARTS = 'tracing:shoal:rpc:call:start'
const POLL_MS = 500
/** A call that is refused with one of these codes would be refused again, so the run ends. */
const FINAL_CODES: ReadonlySet<string> = new Set(['NO_METHOD', 'INVALID_ARGUMENT', 'UNAUTHORIZED', 'TOO_LARGE'])

/** Throws a CliError if the method must not be called, if a call is refused for good, or if a limit is exceeded. */
export async function loadTest(
  view: ClusterClient,
  screen: Screen,
  settings: LoadSettings,
  options: LoadOptions,
): Promise<void> {
  const results = new LoadResults()
  for (const node of providersOf(view, options)) results.addInstance(node)
  const ended = new AbortController()
  const signal = AbortSignal.any([screen.signal, ended.signal])
  let refusal: Error | undefined
  const refuse = (error: Error): void => {
    refusal ??= error
    ended.abort()
  }
  await using caller = await Caller.connect(view, settings, options)
  const onFailure = ({ code, executed, message }: Failure, { origin = 'the call' }: Arguments): void => {
    if (executed !== 'no' || !FINAL_CODES.has(code)) return
    // Nodes do not advertise which methods are streams, so only the refusal reveals it.
    const isStream = code === 'NO_METHOD' && message.includes(WITH_A_STREAM)
    const problem = isStream
      ? `${options.service}.${options.method} returns a stream, and bench cannot test streams: choose a method that returns a single value`
      : `${origin} was refused: ${code}: ${message}`
    refuse(new CliError('failed', problem))
  }
  const call = (args: Arguments): SentCall => caller.call(args)
  const generator = new LoadGenerator({
    clock: systemClock,
    platform: platform(),
    options,
    results,
    call,
    onFailure,
    signal,
  })
  void followInstances(view, options.service, signal, (change) => results.addChange(generator.elapsedMs, change))
  const stopProgress = showProgress(screen, generator, results)
  if (!signal.aborted) {
    const running = generator.run().catch(refuse)
    await Promise.race([once(signal, 'abort'), running])
  }
  const report = createReport(generator, results)
  const ages = generator.unansweredAges()
  ended.abort()
  stopProgress()
  if (refusal !== undefined && results.total.calls === 0) throw refusal

  const { lateCalls } = report
  if (settings.json) screen.print(jsonLine(report))
  else printReport(screen, options, report)
  if (ages.length > 0)
    screen.note(`${ages.length} calls were unanswered when the run ended, and count only for --max-p99`)
  if (lateCalls > report.calls / 100)
    screen.note(
      `warning: this process could not keep the rate, and sent ${lateCalls} calls late or not at all. The latencies include that delay, so lower --rate or use a faster machine`,
    )
  if (refusal !== undefined) throw refusal
  if (report.capacity === null) throw new CliError('failed', 'no step held: start --rate lower, or add --warmup')
  const calls = report.steps?.findLast(({ verdict }) => verdict === 'held')?.succeeded.calls ?? Infinity
  if (calls < RELIABLE_CALLS_MIN)
    screen.note(
      `warning: the capacity may be lower, because its step had only ${calls} of the ${RELIABLE_CALLS_MIN} calls that a reliable result needs: raise --duration`,
    )
  if (report.capacity !== undefined) return
  const p99Ms = Math.max(results.worstP99Ms([]), results.worstP99Ms(ages))
  const problems = exceededLimits(options, { ...report, p99Ms })
  // The error of an interrupted command is not printed.
  if (screen.signal.aborted) for (const problem of problems) screen.note(problem)
  if (problems.length > 0) throw new CliError('failed', ...problems)
}

/** Returns the nodes that run the service. Throws a CliError unless the method exists and is safe to repeat. */
function providersOf(view: ClusterClient, { service, method, force }: LoadOptions): string[] {
  const instances = view.instances().filter((each) => each.service === service && each.status === 'running')
  if (instances.length === 0)
    throw new CliError('failed', `no instance of '${service}' is running${otherServicesHint(service, view)}`)
  const methods = [...new Set(instances.flatMap((each) => each.methods))]
  if (!methods.includes(method))
    throw new CliError('failed', `'${service}' has no method '${method}'; available methods: ${methods.join(', ')}`)
  const candidates = view.directory.candidates(service, method, {})
  const unsafe = candidates.filter(({ announced }) => announced?.get(method)?.idempotent !== true)
  if (force || unsafe.length === 0) return instances.map(({ node }) => node)
  const problem = `${service}.${method} is not declared idempotent on ${formatNames(unsafe.map(({ node }) => node))}`
  throw new CliError('failed', `${problem}, so a load test may change data: to run it anyway, add --force`)
}

type MethodFor = (key: string | undefined) => (...args: readonly unknown[]) => Promise<unknown>

/** A client that also returns the node of each call. */
class Caller {
  readonly #client: Client
  readonly #methodFor: MethodFor
  /** The trace of the call that has started last. */
  #trace: CallTrace | undefined
  readonly #onStart = (trace: unknown): void => {
    this.#trace = trace as CallTrace
  }

  static async connect(view: ClusterClient, settings: LoadSettings, target: LoadOptions): Promise<Caller> {
    const { cluster, keys, tls, callTimeoutMs } = settings
    const rpc = tls === undefined ? {} : { tls: readTls(tls) }
    const callOptions = { headers: checkHeaders(settings), timeout: callTimeoutMs }
    const seeds = [view.source.address, ...settings.seeds]
    const client = await startClient(
      { cluster, ...(keys && { keys }), seeds, rpc, name: callerName(settings) },
      systemRuntime,
      {},
    )
    const stub = client.stub(target.service, callOptions)
    return new Caller(client, (key) => (key === undefined ? stub : stub.$with({ key }))[target.method] as never)
  }

  private constructor(client: Client, methodFor: MethodFor) {
    this.#client = client
    this.#methodFor = methodFor
    subscribe(CALL_STARTS, this.#onStart)
  }

  call({ values, key, origin = 'the call' }: Arguments): SentCall {
    this.#trace = undefined
    try {
      const answer = this.#methodFor(key)(...values)
      return { answer, nodes: (this.#trace as CallTrace | undefined)?.nodes ?? [] }
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      const problem = `${origin} has ${values.length} arguments, which is more than JavaScript can pass`
      throw new CliError('usage', `${problem}: to pass one list, put it in a second pair of brackets`)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    unsubscribe(CALL_STARTS, this.#onStart)
    await this.#client.leave({ drain: 0 })
    await this.#client.close()
  }
}

async function followInstances(
  view: ClusterClient,
  service: string,
  signal: AbortSignal,
  onChange: (change: string) => void,
): Promise<void> {
  const running = (): string[] =>
    view.instances().flatMap((each) => (each.service === service && each.status === 'running' ? [each.node] : []))
  let before = running()
  for await (const changes of pollChanges(view, signal, POLL_MS)) {
    const now = running()
    for (const { kind, what } of changes) if (kind === 'watch') onChange(`contact with the cluster ${what}`)
    const whatOf = (node: string): string | undefined =>
      changes.find(({ kind, name }) => kind === 'member' && name === node)?.what
    for (const node of before) {
      if (!now.includes(node)) onChange(`${node} ${whatOf(node) ?? 'down'}`)
      else if (whatOf(node) !== undefined) onChange(`${node} ${whatOf(node)}`)
    }
    for (const node of now) if (!before.includes(node)) onChange(`${node} up`)
    before = now
  }
}

/** Rewrites one line on a terminal. Returns a function that removes the line. */
function showProgress(screen: Screen, generator: LoadGenerator, results: LoadResults): () => void {
  if (!screen.isTerminal) return () => {}
  const write = (line: string): void => screen.write(`\r\x1b[K${line.slice(0, screen.columns() - 1)}`)
  const timer = systemClock.setInterval(() => {
    const { calls, failed, p99Ms } = results.total
    const counts = `${calls} calls, ${failed} failed, ${generator.unansweredAges().length} in flight`
    if (generator.elapsedMs < 0) write('warming up')
    else write(`${Math.round(generator.elapsedMs / 1_000)} s: ${counts}, p99 ${formatNumber(p99Ms ?? 0)} ms`)
  }, POLL_MS)
  return () => {
    systemClock.clearTimer(timer)
    write('')
  }
}
