/**
 * Tests when `closeOnSignal` starts a shutdown, and the order of its steps, with fake timers and without ending the
 * process. `test/process/shutdown/signal.test.ts` sends real signals.
 */
import cluster from 'node:cluster'
import { EventEmitter } from 'node:events'
import { createServer } from 'node:http'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import {
  type CloseOnSignalOptions,
  closeOnSignal,
  type NodeOrClient,
} from '../../../../src/node/shutdown/close-on-signal.ts'
import { DUPLICATE_SIGNAL_MS, processShutdown } from '../../../../src/node/shutdown/process-shutdown.ts'

const DRAIN_MS = 2_000
const GRACEFUL = ['shutdown event', 'left', 'closed']

const cleanups: (() => void)[] = []
let steps: string[]
let foreignListeners: unknown[]

beforeEach(() => {
  steps = []
  foreignListeners = [...process.listeners('SIGTERM'), ...process.listeners('SIGINT')]
  vi.useFakeTimers()
  vi.spyOn(process, 'kill').mockReturnValue(true)
  // A process exits only once, but this replacement returns, so it can be called again.
  vi.spyOn(process, 'exit')
    .mockReturnValue(undefined as never)
    .mockImplementationOnce((code) => steps.push(`exit ${code}`) as never)
})

afterEach(async () => {
  await finish()
  for (const cleanup of cleanups.splice(0)) cleanup()
  Object.assign(processShutdown, { signal: undefined, hasCopies: false, mustExit: false })
  vi.useRealTimers()
  vi.restoreAllMocks()
})

/** Registers a node that needs its whole drain time to leave. */
function register(options: CloseOnSignalOptions = {}): () => void {
  const node: Partial<NodeOrClient> = {
    emitShutdown: () => void steps.push('shutdown event'),
    leave: async ({ drain }) => {
      await new Promise((resolve) => setTimeout(resolve, drain))
      steps.push('left')
    },
    close: async () => void steps.push('closed'),
  }
  const off = closeOnSignal(node as NodeOrClient, { drain: DRAIN_MS, ...options })
  cleanups.push(off)
  return off
}

/** `process.emit` would also reach the listeners of the test runner. */
function send(signal: 'SIGTERM' | 'SIGINT'): void {
  for (const listener of process.listeners(signal)) if (!foreignListeners.includes(listener)) listener(signal)
}

/** Lets any shutdown finish, and returns all steps. */
async function finish(): Promise<string[]> {
  await vi.advanceTimersByTimeAsync(2 * DRAIN_MS)
  return steps
}

describe('a signal', () => {
  it.each([
    ['SIGTERM', 143],
    ['SIGINT', 130],
  ] as const)('%s makes the node leave and close before the process exits', async (signal, exitCode) => {
    register({ afterClose: () => steps.push('afterClose') })
    expect(await finish()).toEqual([])
    send(signal)
    expect(await finish()).toEqual([...GRACEFUL, 'afterClose', `exit ${exitCode}`])
    if (process.platform !== 'win32') expect(process.kill).toHaveBeenCalledWith(process.pid, signal)
  })

  it('leaves the process running if exit is false', async () => {
    register({ exit: false })
    send('SIGTERM')
    expect(await finish()).toEqual(GRACEFUL)
  })

  it('does not reach a node that has closed while the process keeps running', async () => {
    register({ exit: false })
    send('SIGTERM')
    await finish()
    send('SIGTERM')
    expect(await finish()).toEqual(GRACEFUL)
  })

  it('is ignored as a duplicate at first, and later ends the process during the drain', async () => {
    register()
    send('SIGINT')
    send('SIGINT')
    await vi.advanceTimersByTimeAsync(DUPLICATE_SIGNAL_MS + 10)
    expect(steps).toEqual(['shutdown event'])
    send('SIGINT')
    await vi.advanceTimersByTimeAsync(200)
    expect(steps).toEqual(['shutdown event', 'exit 130'])
  })

  it.each([true, false])('closes a node that is registered later only if the process exits (%s)', async (exit) => {
    register({ exit })
    send('SIGTERM')
    register({ exit })
    expect((await finish()).filter((step) => step === 'closed')).toHaveLength(exit ? 2 : 1)
  })

  it('has no effect after the listeners were removed', async () => {
    const off = register()
    off()
    send('SIGTERM')
    expect(await finish()).toEqual([])
  })
})

describe('several calls for one node', () => {
  const DEFAULT_MS = 5_000
  let drains: number[]
  let node: NodeOrClient

  beforeEach(() => {
    drains = []
    const parts: Partial<NodeOrClient> = { leave: async ({ drain }) => void drains.push(drain), close: async () => {} }
    node = parts as NodeOrClient
  })

  async function drainsAtSigterm(): Promise<number[]> {
    send('SIGTERM')
    await finish()
    return drains.sort((a, b) => b - a)
  }

  it.each<[CloseOnSignalOptions[], number[]]>([
    [
      [{ drain: 20_000 }, {}],
      [20_000, 20_000],
    ],
    [
      [{}, { drain: 20_000 }],
      [20_000, 20_000],
    ],
    [
      [{ drain: 20_000 }, { drain: 1_000 }],
      [20_000, 1_000],
    ],
  ])('with the options %j drain for %j ms', async (calls, expected) => {
    for (const options of calls) cleanups.push(closeOnSignal(node, options))
    expect(await drainsAtSigterm()).toEqual(expected)
  })

  it('inherit no drain from another signal, another node or a call that was removed', async () => {
    cleanups.push(closeOnSignal(node, ['SIGINT'], { drain: 0 }))
    register()
    closeOnSignal(node, { drain: 1 })()
    cleanups.push(closeOnSignal(node))
    expect(await drainsAtSigterm()).toEqual([DEFAULT_MS])
  })
})

describe('a worker of node:cluster', () => {
  function becomeWorker(state: 'connected' | 'disconnecting' | 'disconnected') {
    const worker = Object.assign(new EventEmitter(), {
      exitedAfterDisconnect: state !== 'connected',
      isConnected: () => state !== 'disconnected',
    })
    Object.assign(cluster, { worker })
    cleanups.push(() => Reflect.deleteProperty(cluster, 'worker'))
    return worker
  }

  it('waits for the disconnect event if it has no server', async () => {
    const worker = becomeWorker('disconnecting')
    register()
    expect(await finish()).toEqual([])
    worker.emit('disconnect')
    expect(await finish()).toEqual([...GRACEFUL, 'exit 143'])
  })

  it.each([true, false])('does not wait for the disconnect event if it has a server (exit: %s)', async (exit) => {
    const worker = becomeWorker('connected')
    register({ exit, server: createServer() })
    expect(await finish()).toEqual([])
    worker.exitedAfterDisconnect = true
    expect(await finish()).toEqual(exit ? [...GRACEFUL, 'exit 143'] : GRACEFUL)
  })

  it.each([
    ['disconnecting', true],
    ['disconnecting', false],
    ['disconnected', true],
    ['disconnected', false],
  ] as const)('that is already %s closes a new node only if the process exits (%s)', async (state, exit) => {
    becomeWorker(state)
    register(state === 'disconnecting' ? { exit, server: createServer() } : { exit })
    expect(await finish()).toEqual(exit ? [...GRACEFUL, 'exit 143'] : [])
  })
})
