/** The `executed` field of failed remote and local calls, and its effect on failover. */

import { afterEach, describe, expect, it } from 'vitest'
import { formatHostPort } from '../../../src/base/address.ts'
import type { CallErrorCode, Executed, RpcError } from '../../../src/base/errors.ts'
import { type Candidate, currentCall, type Provided, Rpc, type RpcOptions } from '../../../src/rpc/index.ts'
import { newBudget } from '../../support/budgets.ts'
import { rpcErrorOf } from '../../support/rpc/rpc-fakes.ts'
import { gate } from '../../support/until.ts'

const opened: { close(): unknown }[] = []
afterEach(async () => {
  await Promise.all(opened.splice(0).map((each) => each.close()))
})

/** A few nodes that find each other's services in a shared static table. */
class Cluster {
  readonly #instances: { service: string; candidate: Candidate }[] = []

  async node(name: string, options: Partial<RpcOptions> = {}): Promise<Rpc> {
    const rpc = new Rpc({
      budget: newBudget(),
      cluster: 'test',
      node: name,
      bootId: `boot-${name}`,
      bind: { host: '127.0.0.1', port: 0 },
      directory: {
        candidates: (service, _method, { nodes }) => {
          const known = (node: string, wanted: string | undefined): Candidate[] =>
            this.#instances
              .filter((each) => each.candidate.node === node && (wanted === undefined || each.service === wanted))
              .slice(0, 1)
              .map(({ candidate }) => ({ ...candidate, local: candidate.node === name }))
          if (nodes !== undefined) return nodes.flatMap((node) => known(node, undefined))
          return this.#instances
            .filter((each) => each.service === service)
            .flatMap((i) => known(i.candidate.node, service))
        },
      },
      ...options,
    })
    opened.push(rpc)
    const bound = await rpc.listen()
    this.list('', { node: name, bootId: `boot-${name}`, address: formatHostPort(bound), local: false })
    return rpc
  }

  list(service: string, candidate: Candidate): void {
    this.#instances.push({ service, candidate })
  }

  provide(rpc: Rpc, node: string, methods: object, changes: Partial<Provided> = {}): void {
    rpc.services.provide('users', { methods, admission: () => 'running', ...changes })
    const listed = this.#instances.find((each) => each.candidate.node === node)
    if (listed !== undefined) this.list('users', listed.candidate)
  }
}

const never = (): Promise<never> => new Promise(() => {})

type Make = (caller: Rpc) => Promise<unknown>
type Case = [why: string, code: CallErrorCode, executed: Executed, make: Make, given?: Given]

interface Given {
  readonly methods?: object
  readonly provided?: Partial<Provided>
  readonly options?: Partial<RpcOptions>
}

const users =
  (method: string, args: readonly unknown[] = [], options = {}): Make =>
  (caller) =>
    caller.calls.callCb('users', method, args, options)
const get = users('get')

const overloaded: Make = async (caller) => {
  void caller.calls.callCb('users', 'wait', []).catch(() => {})
  // On a busy machine the deadline can pass during another attempt, which gives `maybe`, so the call is repeated.
  for (;;) {
    const error = await rpcErrorOf(caller.calls.callCb('users', 'get', [], { timeout: 400 }))
    if (error.code !== 'DEADLINE_EXCEEDED') throw error
  }
}
/** Lets a call time out while its handler runs. If a busy machine did not start the handler in time, it tries again. */
async function timingOut(caller: Parameters<Make>[0], method: string, hasStarted: () => boolean): Promise<RpcError> {
  for (let timeout = 60; ; timeout *= 2) {
    const error = await rpcErrorOf(caller.calls.callCb('users', method, [], { timeout }))
    // Requests are read in order, so this reply shows that the callee has seen the first request.
    await rpcErrorOf(caller.calls.callCb('users', 'unknown', []))
    if (hasStarted()) return error
  }
}
/** How many handlers the current case has started. */
let count = 0
const timedOut: Make = async (caller) => Promise.reject(await timingOut(caller, 'hang', () => count > 0))
const closed: Make = async (caller) => {
  await caller.close()
  return get(caller)
}

/** Each case gives the expected code and `executed`. The handler must have run unless `executed` is 'no'. */
const cases: readonly Case[] = [
  ['unknown service', 'NOT_PROVIDED', 'no', (caller) => caller.calls.callCb('other', 'get', [], { nodes: ['callee'] })],
  ['unknown method', 'NO_METHOD', 'no', users('nope')],
  ['a method of Object', 'NO_METHOD', 'no', users('toString')],
  ['paused', 'UNAVAILABLE', 'no', get, { provided: { admission: () => 'unavailable' } }],
  ['draining', 'DRAINING', 'no', get, { provided: { admission: () => 'draining' } }],
  ['overloaded', 'OVERLOADED', 'no', overloaded, { methods: { wait: never }, provided: { maxInFlight: 1 } }],
  ['handler throws', 'REMOTE', 'yes', users('fail')],
  ['handler rejects', 'REMOTE', 'yes', users('reject')],
  ['timeout', 'DEADLINE_EXCEEDED', 'maybe', timedOut],
  ['cancelled before it was sent', 'CANCELLED', 'no', users('get', [], { signal: AbortSignal.abort() })],
  [
    'arguments that cannot be serialized',
    'INVALID_ARGUMENT',
    'no',
    users('get', [() => 1]),
    { options: { local: 'clone' } },
  ],
  ['a result that cannot be serialized', 'REMOTE', 'yes', users('give'), { options: { local: 'clone' } }],
  ['no instance', 'NO_INSTANCES', 'no', (caller) => caller.calls.callCb('unheard', 'get', [])],
  ['bad arguments', 'INVALID_ARGUMENT', 'no', users('get', 'x' as never)],
  ['the caller is closed', 'CLOSED', 'no', closed],
]

describe.each(['over the network', 'in the same process'])('executed %s', (where) => {
  async function pair(options: Partial<RpcOptions> = {}) {
    const cluster = new Cluster()
    const callee = await cluster.node('callee', options)
    const caller = where === 'over the network' ? await cluster.node('caller', options) : callee
    return { cluster, callee, caller }
  }

  it.each<Case>(cases)('%s: %s, %s', async (_why, code, executed, make, { methods, provided, options } = {}) => {
    const { cluster, callee, caller } = await pair(options)
    count = 0
    const counted = (work: () => unknown) => () => {
      count++
      return work()
    }
    const all = {
      get: counted(() => 1),
      fail: counted(() => {
        throw Object.assign(new Error('broken'), { code: 'E_BROKEN' })
      }),
      reject: counted(() => Promise.reject(new Error('broken'))),
      hang: counted(never),
      give: counted(() => () => 1),
      ...methods,
    }
    cluster.provide(callee, 'callee', all, provided)
    const error = await rpcErrorOf(make(caller))
    expect(error).toMatchObject({ code, executed })
    expect(count).toBe(executed === 'no' ? 0 : 1)
  })

  it('a call cancelled after it was sent fails with CANCELLED and executed maybe, and aborts the signal of the handler', async () => {
    const { cluster, callee, caller } = await pair()
    const started = gate()
    const stopped = gate()
    const controller = new AbortController()
    const hang = (): Promise<never> => {
      currentCall()?.signal.addEventListener('abort', () => stopped.open())
      started.open()
      return never()
    }
    cluster.provide(callee, 'callee', { hang })
    const failed = rpcErrorOf(caller.calls.callCb('users', 'hang', [], { signal: controller.signal }))
    await started.opened
    controller.abort()
    expect(await failed).toMatchObject({ code: 'CANCELLED', executed: 'maybe' })
    await stopped.opened
    expect(callee.stats().handlers).toMatchObject({ inFlight: 1, cancelledRunning: 1 })
  })

  it('a call whose deadline expired before it was sent fails with DEADLINE_EXCEEDED and executed no', async () => {
    const { cluster, callee, caller } = await pair()
    let nested: RpcError | undefined
    let ran = 0
    const finished = gate()
    let hasStarted = false
    const get = async (): Promise<void> => {
      hasStarted = true
      await new Promise((resolve) => currentCall()?.signal.addEventListener('abort', resolve))
      nested = await rpcErrorOf(caller.calls.callCb('users', 'count', []))
      finished.open()
    }
    cluster.provide(callee, 'callee', { get, count: () => ++ran, connect: () => 1 })
    await caller.calls.callCb('users', 'connect', [])
    expect(await timingOut(caller, 'get', () => hasStarted)).toMatchObject({ executed: 'maybe' })
    await finished.opened
    expect(nested).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'no' })
    expect(ran).toBe(0)
  })

  it('the handler error arrives with name, message and code, and without its stack', async () => {
    const { cluster, callee, caller } = await pair()
    cluster.provide(callee, 'callee', {
      get: () => {
        throw Object.assign(new RangeError('too far'), { code: 'E_FAR', data: { by: 3 } })
      },
    })
    const error = await rpcErrorOf(caller.calls.callCb('users', 'get', []))
    expect(error.node).toBe('callee')
    expect(error.remote).toEqual({ name: 'RangeError', message: 'too far', code: 'E_FAR', data: { by: 3 } })
  })

  it('an uncaught refusal of a nested call is reported as REMOTE, so the handler does not run twice', async () => {
    const { cluster, callee, caller } = await pair()
    const second = await cluster.node('second')
    let ran = 0
    const get = async (): Promise<unknown> => {
      ran++
      return caller.calls.callCb('unheard', 'get', [])
    }
    cluster.provide(callee, 'callee', { get })
    cluster.provide(second, 'second', { get })
    const failed = await rpcErrorOf(caller.calls.remote('users', 'get', [], { idempotent: true, retryDelay: 1 }))
    expect(failed).toMatchObject({ code: 'REMOTE', executed: 'yes', remote: { code: 'NO_INSTANCES' } })
    expect(ran).toBe(1)
  })

  it('a one-way call resolves before its handler returns, and its failure is reported as a fault', async () => {
    const fault = new Promise<Error>((resolve) => {
      opened.push({ close: () => resolve(new Error('no fault came')) })
      void run(resolve)
    })
    async function run(onFault: (error: Error) => void): Promise<void> {
      const { cluster, callee, caller } = await pair({ onFault })
      const started = gate()
      const release = gate()
      const get = async (): Promise<void> => {
        started.open()
        await release.opened
        throw new Error('late trouble')
      }
      cluster.provide(callee, 'callee', { get })
      expect(await caller.calls.callCb('users', 'get', [], { timeout: 0 })).toBeUndefined()
      await started.opened
      release.open()
    }
    expect(await fault).toMatchObject({ code: 'REMOTE', remote: { message: 'late trouble' } })
  })
})

describe('executed when the connection fails', () => {
  it('an oversized request fails with TOO_LARGE and executed no, and an oversized reply with executed yes', async () => {
    const cluster = new Cluster()
    const limits = { frameBytesMax: 100_000 }
    const caller = await cluster.node('caller', { limits })
    const callee = await cluster.node('callee', { limits })
    let ran = 0
    const get = (length: number): string => {
      ran++
      return 'x'.repeat(length)
    }
    cluster.provide(callee, 'callee', { get })
    const unsent = await rpcErrorOf(caller.calls.callCb('users', 'get', ['x'.repeat(200_000)]))
    expect(unsent).toMatchObject({ code: 'TOO_LARGE', executed: 'no' })
    expect(ran).toBe(0)
    const unanswered = await rpcErrorOf(caller.calls.callCb('users', 'get', [200_000]))
    expect(unanswered).toMatchObject({ code: 'TOO_LARGE', executed: 'yes' })
    expect(await caller.calls.callCb('users', 'get', [3])).toBe('xxx')
    expect([ran, callee.stats().server.connections.length]).toEqual([2, 1])
  })
})

describe('failover over the network', () => {
  async function three(get: (node: string, rpc: Rpc) => unknown, provided: Partial<Provided> = {}) {
    const cluster = new Cluster()
    const caller = await cluster.node('caller')
    const ran: string[] = []
    for (const name of ['a', 'b', 'c']) {
      const rpc = await cluster.node(name)
      const serve = (): unknown => {
        ran.push(name)
        return get(name, rpc)
      }
      cluster.provide(rpc, name, { get: serve }, name === 'a' ? provided : {})
    }
    return { caller, ran }
  }

  it.each([true, false])('after a lost connection happens only if the call is idempotent: %s', async (idempotent) => {
    const { caller, ran } = await three((name, rpc) => {
      if (name !== 'a') return `from ${name}`
      void rpc.close()
      return never()
    })
    const result = caller.calls.callCb('users', 'get', [], { idempotent })
    if (idempotent) expect(await result).toBe('from b')
    else expect(await rpcErrorOf(result)).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
    expect(ran).toEqual(idempotent ? ['a', 'b'] : ['a'])
  })
})
