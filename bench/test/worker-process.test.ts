/** Freezes a real worker process, as the default suite does on every operating system. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import type { WorkerRequests } from '../lib/protocol.ts'
import { Worker } from '../lib/worker-process.ts'

const owner = new ProcessOwner()
let file: string

beforeAll(async () => {
  file = await owner.bundle('bench/workers/node.ts')
})
afterAll(() => owner.stop())

it('a frozen worker answers no request until it resumes, and can be frozen again', async () => {
  const worker = new Worker({ file, name: 'worker', owner })
  for (let round = 0; round < 2; round++) {
    await worker.freeze()
    const waiting = worker.request('block', 0, 0)
    await expect(worker.requestWithin(100, 'block', 0, 0)).rejects.toThrow('no reply')
    worker.resume()
    await waiting
  }
})

it('a frozen worker exits when its pipes close, as they do if the benchmark is killed', async () => {
  const worker = owner.fork<WorkerRequests>(file, { stdin: 'pipe' })
  await worker.request('freeze')
  worker.child.disconnect()
  worker.child.stdin?.destroy()
  expect(await worker.exited).toMatchObject({ code: 0 })
})
