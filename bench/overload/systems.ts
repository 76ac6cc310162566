/** The two systems that the suite `overload` compares, each with its default options: shoal and `node:http`. */
import { once } from 'node:events'
import { Agent, createServer, get } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pathToFileURL } from 'node:url'
import type { RpcError, ShoalNode } from '../../src/index.ts'
import type { System } from './grid.ts'
import type { Handler } from './handler.ts'
import type { Setup, Target } from './protocol.ts'
import type { Failure } from './score.ts'

export interface Server {
  readonly address: string
  readonly leave: () => Promise<void>
}

export interface Caller {
  /** The seeds by which other processes join the cluster of this caller. */
  readonly seeds: readonly string[]
  readonly connect: (target: Target) => Promise<void>
  readonly hasPendingGossip: () => boolean
  /** Resolves with `undefined` if the call was answered. Never rejects. */
  readonly call: (target: Target, timeoutMs: number) => Promise<Failure | undefined>
}

interface Implementation {
  readonly serve: (setup: Setup, service: string, handler: Handler) => Promise<Server>
  readonly startCaller: (setup: Setup, index: number) => Promise<Caller>
}

const CONNECT_TIMEOUT_MS = 30_000

async function startNode({ library, cluster, profile, seeds, name }: Setup): Promise<ShoalNode> {
  const { createNode } = (await import(pathToFileURL(library).href)) as typeof import('../../src/index.ts')
  return createNode({ cluster, profile, seeds, name, bind: '127.0.0.1:0' })
}

/** Connections are opened through a second service, so that the measured service starts without any latency samples. */
function pingServiceOf(service: string): string {
  return `${service}-ping`
}

const shoal: Implementation = {
  serve: async (setup, service, handler) => {
    const node = await startNode(setup)
    await node.provide(service, { run: () => handler.run() })
    await node.provide(pingServiceOf(service), { ping: () => true })
    return { address: node.address, leave: () => node.leave() }
  },
  startCaller: async (setup) => {
    const node = await startNode(setup)
    return {
      seeds: [node.address],
      connect: async ({ service, instances }) => {
        const [ping, timeout] = [pingServiceOf(service), CONNECT_TIMEOUT_MS]
        await node.waitForServices([service, ping], { min: instances.length, timeout })
        await Promise.all(instances.map(({ name }) => node.callCb(ping, 'ping', [], { nodes: [name], timeout })))
      },
      hasPendingGossip: () => {
        const { rumours, userMessages } = node.inspect().membership.queued
        return rumours + userMessages > 0
      },
      call: ({ service }, timeout) =>
        node.callCb(service, 'run', [], { timeout }).then(
          () => undefined,
          ({ code, executed }: RpcError) => ({ code, executed }),
        ),
    }
  },
}

const http: Implementation = {
  serve: async (_setup, _service, handler) => {
    const server = createServer(async (request, response) => {
      if (request.url === '/run') await handler.run()
      response.end()
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, leave: async () => void server.close() }
  },
  startCaller: async (_setup, index) => {
    const agent = new Agent({ keepAlive: true })
    const turns = new Map<string, number>()
    return {
      seeds: [],
      connect: async ({ instances }) => {
        for (const { address } of instances) {
          const failure = await request(agent, `http://${address}/ping`, CONNECT_TIMEOUT_MS)
          if (failure !== undefined) throw new Error(`could not connect to ${address}: ${failure.code}`)
        }
      },
      hasPendingGossip: () => false,
      call: ({ service, instances }, timeoutMs) => {
        // Each caller starts its round robin elsewhere, or the first calls of all callers would go to one instance.
        const turn = turns.get(service) ?? index
        turns.set(service, turn + 1)
        return request(agent, `http://${instances[turn % instances.length]?.address}/run`, timeoutMs)
      },
    }
  },
}

/** A failed request may have run if it was written to a connection. */
function request(agent: Agent, url: string, timeoutMs: number): Promise<Failure | undefined> {
  return new Promise((resolve) => {
    const fail = (code: string): void => {
      clearTimeout(timer)
      resolve({ code, executed: isWritten ? 'maybe' : 'no' })
      outgoing.destroy()
    }
    let isWritten = false
    const timer = setTimeout(() => fail('TIMEOUT'), timeoutMs)
    const outgoing = get(url, { agent }, (response) => {
      response.resume().on('end', () => {
        clearTimeout(timer)
        resolve(undefined)
      })
    })
    outgoing.on('finish', () => {
      isWritten = outgoing.socket?.destroyed === false
    })
    outgoing.on('error', (error: NodeJS.ErrnoException) => fail(error.code ?? error.name))
  })
}

export const IMPLEMENTATIONS: Readonly<Record<System, Implementation>> = { shoal, http }
