/** One node for the floods in a container. Its handlers keep their files until the test lets them finish. */
import { setImmediate } from 'node:timers/promises'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'

export type FileType = 'text' | 'binary'

export interface ContainerFloodRequests {
  start(seeds: string[]): Promise<string>
  serve(): Promise<void>
  /** Calls a method that the flood does not use, with an argument that is charged. */
  callOtherMethod(): Promise<unknown>
  /** Starts calls with a new file of 1 MB each. */
  flood(type: FileType, count: number): Promise<void>
  /** Lets this many of the oldest handlers finish. */
  finish(count: number): void
  /** Lets all handlers finish, now and later. */
  recover(): void
  /** `endings` counts the calls that have ended with `ok`, or with each error code. */
  report(): { readonly endings: Record<string, number>; readonly running: number; readonly budgetUsed: number }
}

const FILE = Buffer.alloc(1_000_000, 'd')

let node: ShoalNode
let hasRecovered = false
const running: (() => void)[] = []
const endings: Record<string, number> = {}

async function save(file: string | Buffer): Promise<number> {
  if (!hasRecovered) await new Promise<void>((resolve) => running.push(resolve))
  return file.length
}

function finish(count: number): void {
  for (const resolve of running.splice(0, count)) resolve()
}

const count = (ending: string): number => (endings[ending] = (endings[ending] ?? 0) + 1)
const call = (method: string, file: unknown): Promise<unknown> =>
  node.remote('files', method, [file], { timeout: 3_600_000 })

serveRequests({
  async start(seeds) {
    node = await createNode({ cluster: 'floods', bind: '127.0.0.1:0', seeds })
    node.on('fault', () => {})
    return node.inspect().address
  },
  async serve() {
    await node.provide('files', { save, size: (text: string) => text.length })
  },
  callOtherMethod: () => call('size', 'd'.repeat(2_000)),
  async flood(type, calls) {
    for (let started = 0; started < calls; started++) {
      void call('save', type === 'text' ? FILE.toString() : Buffer.from(FILE)).then(
        () => count('ok'),
        (error) => count(error.code ?? String(error)),
      )
      await setImmediate()
    }
  },
  finish,
  recover() {
    hasRecovered = true
    finish(running.length)
  },
  report: () => ({ endings, running: running.length, budgetUsed: node.inspect().memory.budgetUsed }),
} satisfies ContainerFloodRequests)
