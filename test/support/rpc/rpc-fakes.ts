/** Fakes for the dependencies of the calling functions: scripted attempts, a directory and a manual clock. */

import { systemClock } from '../../../src/base/clock.ts'
import { type CallErrorCode, type Executed, RpcError } from '../../../src/base/errors.ts'
import { asUnresponsive } from '../../../src/rpc/api/call-failure.ts'
import type { CallCbOptions, CallOptions, RemoteOptions } from '../../../src/rpc/api/call-options.ts'
import type { Attempt, CallRequest } from '../../../src/rpc/api/call-request.ts'
import type { Candidate, Directory } from '../../../src/rpc/api/directory.ts'
import { HealthTable } from '../../../src/rpc/balancing/health-table.ts'
import type { MethodHealth } from '../../../src/rpc/balancing/method-health.ts'
import { CallMonitor } from '../../../src/rpc/call-monitor.ts'
import { Calls, type CallsOptions } from '../../../src/rpc/calls/calls.ts'
import { UnreachableNodes } from '../../../src/rpc/channel/caller/unreachable-nodes.ts'
import { runInCall } from '../../../src/rpc/serving/current-call.ts'
import { type CallSource, IncomingCall } from '../../../src/rpc/serving/incoming-call.ts'
import { newBudget } from '../budgets.ts'
import { rejection } from '../nodes/test-nodes.ts'
import { serialize, withSent } from './sent-arguments.ts'

export function candidate(node: string, local = false, version?: string): Candidate {
  return { node, bootId: `boot-${node}`, address: `${node}:1`, local, version }
}

/** The load balancer's measurements of one method on a new instance. */
export function newLoad(): MethodHealth {
  return new HealthTable({}).of('users', 'get').targetOf(candidate('n1'), 0).load
}

export function callRequest(changes: Partial<CallRequest> = {}): CallRequest {
  return withSent({
    service: 'users',
    method: 'get',
    args: ['42'],
    deadlineAt: 1_000,
    headers: undefined,
    signal: undefined,
    cast: false,
    ...changes,
  })
}

/** The call `users.get('42')` of the node 'web', with a deadline at 1,000. */
export function servedCall(
  changes: Partial<IncomingCall> = {},
  source: CallSource = { settled: () => {}, end: () => {} },
): IncomingCall {
  const { service = 'users', method = 'get', deadlineAt = 1_000, ...others } = changes
  const caller = { node: 'web', address: '10.0.0.1:1', verified: false, certificate: undefined }
  return Object.assign(new IncomingCall(source, { service, method }, caller, deadlineAt), { args: ['42'], ...others })
}

export function failure(code: CallErrorCode, executed: Executed, node = 'n'): RpcError {
  return new RpcError(code, `${code} by ${node}`, { executed, node })
}

/** The error of an attempt whose callee is unresponsive, with controls for its late answer. */
export function unresponsive(node: string): {
  readonly error: RpcError
  readonly answer: (value: unknown) => void
  readonly fail: (error: unknown) => void
  readonly isCancelled: () => boolean
} {
  let isCancelled = false
  let settle: [answer: (value: unknown) => void, fail: (error: unknown) => void] = [() => {}, () => {}]
  const answer = new Promise<unknown>((...given) => {
    settle = given
  })
  const cancel = (): void => {
    isCancelled = true
  }
  const error = asUnresponsive(failure('CONNECTION_LOST', 'maybe', node), {
    answer,
    cancel,
    stage: 'final',
    isHostLost: false,
  })
  return { error, answer: settle[0], fail: settle[1], isCancelled: () => isCancelled }
}

/**
 * A fake attempt that records the nodes it was called for. Each node has a value, an error, or a function that returns
 * one.
 */
export class ScriptedAttempt {
  readonly tried: string[] = []
  readonly requests: CallRequest[] = []
  readonly #script: Readonly<Record<string, unknown>>

  constructor(script: Readonly<Record<string, unknown>>) {
    this.#script = script
  }

  readonly attempt: Attempt = async ({ node }, request) => {
    this.tried.push(node)
    this.requests.push(request)
    const entry = this.#script[node]
    const answer = typeof entry === 'function' ? await entry(request) : entry
    if (answer instanceof Error) throw answer
    return answer
  }
}

/** A directory that returns the instances of a service, or the named nodes if the call has the `nodes` option. */
export function directoryOf(services: Record<string, readonly Candidate[]>): Directory {
  return {
    candidates(service, _method, { nodes }) {
      if (nodes === undefined) return services[service] ?? []
      const all = Object.values(services).flat()
      return nodes.flatMap((node) => all.find((c) => c.node === node) ?? [])
    },
  }
}

export class HandClock {
  at = 0
  readonly now = (): number => this.at
}

/** Returns the RpcError that the promise rejects with, and throws for any other outcome. */
export async function rpcErrorOf(promise: Promise<unknown>): Promise<RpcError> {
  const error = await rejection(promise)
  if (error instanceof RpcError) return error
  throw new Error(`expected an RpcError, got ${String(error)}`, { cause: error })
}

/** Creates a caller that uses the test's clock. */
export function newCaller({
  now,
  attempt: fake,
  ...parts
}: Pick<CallsOptions, 'directory' | 'attempt'> & Partial<CallsOptions> & { readonly now: () => number }): Calls {
  const clock = { ...systemClock, monotonicMs: now }
  const attempt: Attempt = (to, request, at, onFailed) =>
    onFailed === undefined ? fake(to, request, at) : fake(to, request, at).catch(onFailed)
  return new Calls({
    memory: newBudget(),
    node: 'n1',
    unreachable: new UnreachableNodes(() => {}),
    random: Math.random,
    clock,
    serialize,
    attempt,
    attemptLocally: attempt,
    monitor: new CallMonitor({ serve() {} }, now),
    ...parts,
  })
}

/**
 * Calls `users.get` on scripted instances, which are tried in the order of the script. It uses the process clock, which
 * the test may fake.
 */
export function callingUsers(
  script: Readonly<Record<string, unknown>>,
  { instances = Object.keys(script).map((node) => candidate(node)), ...parts }: UsersParts = {},
): UsersCalls {
  const scripted = new ScriptedAttempt(script)
  const now = (): number => performance.now()
  const caller = newCaller({ directory: directoryOf({ users: instances }), attempt: scripted.attempt, now, ...parts })
  return {
    caller,
    scripted,
    call: (options = {}) => caller.callCb('users', 'get', ['42'], options),
    callAll: (options = {}) => caller.callCbAll('users', 'get', ['42'], options),
    remote: (options = {}) => caller.remote('users', 'get', ['42'], options),
  }
}

interface UsersCalls {
  readonly caller: Calls
  readonly scripted: ScriptedAttempt
  readonly call: (options?: CallCbOptions) => Promise<unknown>
  readonly callAll: (options?: CallOptions) => Promise<unknown>
  readonly remote: (options?: RemoteOptions) => Promise<unknown>
}

type UsersParts = Partial<CallsOptions> & { readonly instances?: readonly Candidate[] }

/** Runs `work` as the handler of a call, and returns a function that cancels that call. */
export function serving<T>(work: () => T): { readonly result: T; readonly cancel: () => void } {
  const served = servedCall({ deadlineAt: 1e9 })
  return { result: runInCall(served, work), cancel: () => served.cancel('cancelled') }
}

/** Waits for `count` turns of the event loop, so that all work that needs no timer can run. */
export async function turns(count = 1): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve))
}
