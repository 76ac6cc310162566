/**
 * The Linux program inside the namespaces of `wine.ts`. It starts the Wine processes, and it runs the Linux node of a
 * mixed cluster, because the test itself is outside the network namespace.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'

export interface Launch {
  readonly command: string
  readonly args: readonly string[]
  readonly cwd: string
  readonly env: Readonly<Record<string, string>>
  /** Receives stdout and stderr, because Node.js under Wine cannot open a Linux pipe. */
  readonly outputFile: string
}

const PATIENT = { timeout: 50_000 }
const children = new Map<number, ChildProcess>()
let node: ShoalNode

const handlers = {
  /** Returns the Linux pid of the new process. */
  async spawn({ command, args, cwd, env, outputFile }: Launch): Promise<number> {
    const output = openSync(outputFile, 'a')
    const child = spawn(command, args, { cwd, env, stdio: ['ignore', output, output] })
    closeSync(output)
    await once(child, 'spawn')
    children.set(child.pid!, child)
    return child.pid!
  },
  /** Returns the exit code or the fatal signal, or null while the process runs. */
  status: (pid: number): number | string | null => children.get(pid)?.exitCode ?? children.get(pid)?.signalCode ?? null,
  signal: (pid: number, signal: NodeJS.Signals): unknown => children.get(pid)?.kill(signal),

  /** Starts the Linux node, which provides the service `linux`, and returns its address. */
  async startNode(options: NodeOptions): Promise<string> {
    node = await createNode({ name: 'linux', bind: '127.0.0.1:0', ...options })
    await node.provide('linux', { platform: () => process.platform })
    return node.address
  },
  closeNode: (): Promise<void> => node.close(),
  providers: (service: string): readonly string[] => node.getNodes(service),
  stateOf: (name: string): string | undefined => node.members().find((member) => member.name === name)?.state,
  call: (method: string, args: unknown[]): Promise<unknown> =>
    node.callCb('windows', method, args, { ...PATIENT, idempotent: true }),
  async echoes(bytes: number): Promise<boolean> {
    const sent = Buffer.alloc(bytes, 'shoal\r\n')
    return sent.equals((await node.callCb('windows', 'echo', [sent], PATIENT)) as Uint8Array)
  },
  async stream(method: string, args: unknown[]): Promise<unknown[]> {
    const items: unknown[] = []
    for await (const item of node.streamCb('windows', method, args, PATIENT)) items.push(item)
    return items
  },
  publish: (name: string, data: unknown): Promise<unknown> => node.publish(name, data),
}

export type WineHostRequests = typeof handlers

serveRequests(handlers)
