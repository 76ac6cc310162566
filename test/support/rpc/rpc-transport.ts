/** Callers and callees of the rpc transport on real sockets, with a dispatcher that the test scripts. */

import { createServer, type Server, type Socket } from 'node:net'
import type { CallErrorCode, Executed } from '../../../src/base/error-codes.ts'
import type { RpcError } from '../../../src/base/errors.ts'
import type { MemoryBudget } from '../../../src/base/memory-budget.ts'
import type { CallRequest } from '../../../src/rpc/api/call-request.ts'
import type { Candidate, PeerEvidence } from '../../../src/rpc/api/directory.ts'
import type { RpcServer } from '../../../src/rpc/channel/callee/server.ts'
import { Peers } from '../../../src/rpc/channel/caller/peers.ts'
import { type Dial, dialSecured } from '../../../src/rpc/channel/socket.ts'
import type { ChannelSecurity } from '../../../src/rpc/tls/channel-security.ts'
import { FrameKind, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeWelcome } from '../../../src/rpc/wire/hello.ts'
import type { RpcLimits } from '../../../src/rpc/wire/limits.ts'
import { bodyOf } from './scripted-callee.ts'
import { ScriptedServices } from './scripted-services.ts'
import { withSent } from './sent-arguments.ts'
import { rawFrame } from './session-pair.ts'
import { newServer, transportOf } from './transport.ts'

/** Records all calls. `echo` returns its arguments, and `hold` answers only when the test settles it. */
export class ScriptedDispatcher extends ScriptedServices {
  readonly #watchers: Set<() => void>

  constructor() {
    const watchers = new Set<() => void>()
    const changed = (): void => {
      for (const check of [...watchers]) check()
    }
    super(({ call, settle }) => {
      changed()
      if (call.method === 'echo') settle({ ok: true, value: call.args })
      if (call.method === 'echoLater') setImmediate(() => settle({ ok: true, value: call.args }))
    }, changed)
    this.#watchers = watchers
  }

  /** Resolves as soon as the condition holds. It is checked on each arrival and each cancellation. */
  until(condition: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const check = (): void => {
        if (!condition()) return
        this.#watchers.delete(check)
        resolve()
      }
      this.#watchers.add(check)
      check()
    })
  }
}

export interface Callee {
  readonly server: RpcServer
  readonly dispatcher: ScriptedDispatcher
  readonly candidate: Candidate
  readonly faults: readonly Error[]
}

export interface CallerOptions {
  readonly cluster?: string | undefined
  readonly node?: string
  readonly security?: ChannelSecurity
  readonly dial?: Dial
}

export interface Evidence {
  readonly node: string
  readonly evidence: PeerEvidence
}

/** Handshakes do not time out on a slow machine. A test of these timeouts sets its own values. */
const PATIENT: Partial<RpcLimits> = { connectMs: 120_000, helloMs: 120_000 }

/** Starts callers and callees on real sockets. `close` closes everything that was started. */
export class RpcTestbed {
  readonly #closers: (() => Promise<unknown>)[] = []

  async callee(
    limits?: Partial<RpcLimits>,
    node = 'callee',
    security?: ChannelSecurity,
    budget?: MemoryBudget,
  ): Promise<Callee> {
    const dispatcher = new ScriptedDispatcher()
    const faults: Error[] = []
    const identity = { cluster: 'test', node, bootId: `${node}-1` }
    const onFault = (fault: Error): unknown => faults.push(fault)
    const server = newServer(transportOf(identity, { ...PATIENT, ...limits }, undefined, budget), {
      services: dispatcher,
      security,
      onFault,
    })
    this.#closers.push(() => server.close({ graceMs: 0 }))
    const { host, port } = await server.listen({ host: '127.0.0.1', port: 0 })
    return {
      server,
      dispatcher,
      faults,
      candidate: { node, bootId: `${node}-1`, address: `${host}:${port}`, local: false },
    }
  }

  caller(
    limits?: Partial<RpcLimits>,
    { cluster = 'test', node = 'caller', security, dial }: CallerOptions = {},
  ): { peers: Peers; evidence: Evidence[] } {
    const evidence: Evidence[] = []
    const peers = new Peers({
      ...transportOf({ cluster, node, bootId: `${node}-1` }, { ...PATIENT, ...limits }),
      dial: security === undefined ? dial : dialSecured(security),
      random: Math.random,
      onEvidence: ({ node }, what) => evidence.push({ node, evidence: what }),
    })
    this.#closers.push(() => peers.close())
    return { peers, evidence }
  }

  /** Starts a TCP server that sends only what `onSocket` writes. */
  async rawServer(onSocket: (socket: Socket) => void): Promise<{ candidate: Candidate; sockets: Socket[] }> {
    const sockets: Socket[] = []
    const server: Server = createServer((socket) => {
      sockets.push(socket)
      socket.on('error', () => {})
      onSocket(socket)
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    this.#closers.push(() => {
      for (const socket of sockets) socket.destroy()
      return new Promise((resolve) => server.close(resolve))
    })
    const address = server.address()
    const port = typeof address === 'object' && address !== null ? address.port : 0
    return { candidate: { node: 'raw', bootId: '', address: `127.0.0.1:${port}`, local: false }, sockets }
  }

  async close(): Promise<void> {
    await Promise.all(this.#closers.splice(0).map((close) => close()))
  }
}

/** Returns a welcome frame from the node `raw`, for use with `rawServer`. */
export function welcomeFrame(): Uint8Array {
  const welcome = { protocol: 1, features: OWN_FEATURES, frameBytesMax: 1 << 24, node: 'raw', bootId: 'x' }
  const body = bodyOf((writer) => encodeWelcome(writer, welcome))
  return rawFrame(FrameKind.welcome, 0, body)
}

export function request(method: string, args: readonly unknown[] = [], change: Partial<CallRequest> = {}): CallRequest {
  return withSent({
    service: 'test',
    method,
    args,
    deadlineAt: performance.now() + 120_000,
    headers: undefined,
    signal: undefined,
    cast: false,
    ...change,
  })
}

/** How a call failed, as `[code, executed, message]`; a call that succeeds fails the test. */
export async function failureOf(call: Promise<unknown>): Promise<[CallErrorCode, Executed, string]> {
  const error = await call.then(
    (value) => {
      throw new Error(`the call succeeded with ${JSON.stringify(value)}`)
    },
    (rejection: RpcError) => rejection,
  )
  return [error.code, error.executed, error.message]
}
