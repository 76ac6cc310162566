/**
 * Brings one call to a given stage, so that a test can inject a failure there. The caller is real. The callee is
 * scripted, except at the stage `executing`. `close` releases everything.
 */

import { formatHostPort } from '../../../src/base/address.ts'
import { type Admission, currentCall, Rpc, type RpcOptions } from '../../../src/rpc/index.ts'
import { FrameKind, MORE_FLAG } from '../../../src/rpc/wire/frame.ts'
import { newBudget } from '../budgets.ts'
import { RelayProcess } from '../network/relay-process.ts'
import { until } from '../until.ts'
import { directoryOf } from './rpc-fakes.ts'
import { ScriptedCallee } from './scripted-callee.ts'

/** The stages of a remote call. At `streaming`, the caller has read one item. */
export const STAGES = ['dial', 'hello', 'queued', 'written', 'executing', 'replying', 'streaming'] as const
export type Stage = (typeof STAGES)[number]

export interface SceneOptions {
  readonly timeout?: number
  readonly limits?: RpcOptions['limits']
  /** Puts a relay process between caller and callee, which the test can stop or kill. */
  readonly relayed?: boolean
}

interface SceneParts {
  readonly caller: Rpc
  readonly peer: ScriptedCallee | undefined
  readonly callee: RunningCallee | undefined
  readonly relay: RelayProcess | undefined
  readonly timeout: number
  readonly stage: Stage
}

/**
 * Short timeouts keep the table of tests fast. Time during which this process is stalled does not count toward them.
 */
const LIMITS = { connectMs: 1_000, pingMs: 100, probeMs: 100, silenceMs: 400, stallMs: 800 } as const
const FRAGMENT_BYTES = 65_536
/** Larger than the kernel's buffers for a connection whose peer does not read. */
const FILLER = new Uint8Array(12_000_000)

export class CallScene {
  readonly abort: AbortController = new AbortController()
  /** The outcome of the call: `ok`, or the error's code and `executed`. */
  readonly ended: Promise<string>
  readonly caller: Rpc
  /** Undefined at the stage `executing`, which uses a real callee. */
  readonly peer: ScriptedCallee | undefined
  readonly callee: RunningCallee | undefined
  readonly relay: RelayProcess | undefined
  readonly #filler: AbortController = new AbortController()
  #itemsRead = 0
  #rest: Uint8Array = new Uint8Array(0)
  /** The call ID of the request that the peer received. */
  id = 0

  private constructor({ caller, peer, callee, relay, timeout, stage }: SceneParts) {
    this.caller = caller
    this.peer = peer
    this.callee = callee
    this.relay = relay
    const call = (): Promise<string> => outcomeOf(stage === 'streaming' ? this.#read(timeout) : this.#call(timeout))
    this.ended = stage === 'queued' ? this.#fill().then(call) : call()
  }

  /** Resolves when the call has reached the stage. */
  static async at(stage: Stage, { timeout = 20_000, limits, relayed = false }: SceneOptions = {}): Promise<CallScene> {
    const peer = stage === 'executing' ? undefined : await ScriptedCallee.listen('callee')
    const callee = stage === 'executing' ? await RunningCallee.listen() : undefined
    if (peer !== undefined) peer.answersAutomatically = stage !== 'hello'
    const port = peer?.port ?? callee?.port ?? 0
    const relay = relayed ? await RelayProcess.start(port, stage === 'dial' ? { backlog: 1 } : {}) : undefined
    if (stage === 'dial') await relay?.stopAnswering()
    // An unresponsive connection is replaced, which must not happen before its send buffer is full.
    const patience = stage === 'queued' ? { pingMs: 2_000, stallMs: 2_000 } : {}
    const caller = callerOf(relay?.port ?? port, { ...LIMITS, ...patience, ...limits })
    const scene = new CallScene({ caller, peer, callee, relay, timeout, stage })
    await scene.#reach(stage)
    return scene
  }

  /** Counts the calls that the caller has in flight or queued. */
  inFlight(): number {
    const { peers, localPending, retryPauses } = this.caller.stats()
    const waiting = peers.peers.reduce((sum, { waiting }) => sum + waiting, 0)
    return peers.inFlight + peers.streams + waiting + localPending + retryPauses
  }

  dropFiller(): void {
    this.#filler.abort()
  }

  async close(): Promise<void> {
    this.dropFiller()
    await this.relay?.kill()
    await Promise.all([this.caller.close(), this.peer?.close(), this.callee?.close()])
  }

  async #reach(stage: Stage): Promise<void> {
    const { peer } = this
    if (stage === 'dial') await until('it dials', () => this.caller.stats().peers.connections === 1)
    else if (stage === 'hello') await peer?.received(FrameKind.hello)
    else if (stage === 'queued')
      await until('it waits behind the other', () => this.caller.stats().peers.inFlight === 2)
    else if (stage === 'executing') await this.callee?.began
    else {
      this.id = (await peer?.received(FrameKind.request)) ?? 0
      if (stage === 'replying') this.replyPart()
      if (stage === 'streaming') {
        this.sendItem()
        await until('an item was read', () => this.#itemsRead === 1)
      }
    }
  }

  /** Sends the first fragment of a large reply and half of the second. */
  replyPart(): void {
    const value = this.peer?.encode('x'.repeat(2 * FRAGMENT_BYTES)) ?? new Uint8Array(0)
    this.peer?.write(FrameKind.reply | MORE_FLAG, this.id, value.subarray(0, FRAGMENT_BYTES))
    this.#rest = value.subarray(FRAGMENT_BYTES)
  }

  sendItem(): void {
    this.peer?.write(FrameKind.streamItem, this.id, this.peer.encode('an item'))
  }

  endStream(): void {
    this.peer?.write(FrameKind.streamEnd, this.id)
  }

  replyRest(): void {
    this.peer?.write(FrameKind.reply, this.id, this.#rest)
  }

  /** Fills the send buffer of the connection while the peer does not read. */
  async #fill(): Promise<void> {
    const options = { nodes: ['callee'], signal: this.#filler.signal }
    await this.caller.calls.callCb('test', 'ready', [], { ...options, timeout: 0 })
    await this.peer?.received(FrameKind.request)
    if (this.relay === undefined) this.peer?.socket.pause()
    else this.relay.stop()
    this.caller.calls.callCb('test', 'fill', [FILLER], options).catch(() => {}) // This call only fills the buffer.
    let before = -1
    await until(
      'the connection is full',
      async () => {
        const sent = this.caller.stats().peers.peers[0]?.connections[0]?.sentBytes ?? 0
        // The first fragments only fill the fragment window, which is lifted after a second without acknowledgements.
        const isFull = sent === before && sent > 4 * FRAGMENT_BYTES
        before = sent
        return isFull
      },
      { every: 50 },
    )
  }

  async #read(timeout: number): Promise<void> {
    const options = { nodes: ['callee'], timeout, signal: this.abort.signal }
    for await (const _item of this.caller.calls.streamCb('test', 'get', [], options)) this.#itemsRead++
  }

  #call(timeout: number): Promise<unknown> {
    const { signal } = this.abort
    // The arguments are large enough to be fragmented when the request has to wait.
    const args = [new Uint8Array(this.peer === undefined ? 10 : 2 * FRAGMENT_BYTES)]
    return this.caller.calls.callCb('test', 'get', args, { nodes: ['callee'], timeout, signal })
  }
}

/** Returns `ok`, or the error's code and `executed`. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'ok',
    ({ code, executed }) => `${code} ${executed}`,
  )
}

/** A real callee whose handler runs until the test releases it or the call is cancelled. */
export class RunningCallee {
  readonly rpc: Rpc
  /** Resolves when the handler runs. */
  readonly began: Promise<void>
  port = 0
  admission: Admission = 'running'
  ran = 0
  #begin = (): void => {}
  #end: { readonly resolve: (value: unknown) => void; readonly reject: (error: Error) => void } | undefined

  private constructor() {
    this.rpc = rpcOf('callee', {})
    this.began = new Promise((resolve) => {
      this.#begin = resolve
    })
    this.rpc.services.provide('test', { methods: { get: () => this.#get() }, admission: () => this.admission })
  }

  static async listen(): Promise<RunningCallee> {
    const callee = new RunningCallee()
    callee.port = (await callee.rpc.listen()).port
    return callee
  }

  release(): void {
    this.#end?.resolve('done')
  }

  fail(): void {
    this.#end?.reject(new Error('no'))
  }

  async close(): Promise<void> {
    this.release()
    await this.rpc.close()
  }

  #get(): Promise<unknown> {
    this.ran++
    const signal = currentCall()?.signal
    return new Promise((resolve, reject) => {
      this.#end = { resolve, reject }
      signal?.addEventListener('abort', () => reject(signal.reason), { once: true })
      this.#begin()
    })
  }
}

export function callerOf(port: number, limits: RpcOptions['limits'] = LIMITS): Rpc {
  const address = formatHostPort({ host: '127.0.0.1', port })
  const callee = { node: 'callee', bootId: 'boot-callee', address, local: false }
  return rpcOf('caller', { limits, directory: directoryOf({ test: [callee] }) })
}

function rpcOf(node: string, change: Partial<RpcOptions>): Rpc {
  return new Rpc({
    budget: newBudget(),
    cluster: 'test',
    node,
    bootId: `boot-${node}`,
    bind: { host: '127.0.0.1', port: 0 },
    directory: directoryOf({}),
    ...change,
  })
}
