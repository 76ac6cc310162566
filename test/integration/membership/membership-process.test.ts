/** A membership in a real process: the order of timers and I/O after a stall, and the exit after `close`. */
import { type ChildProcess, fork } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import { tryParseHostPort } from '../../../src/base/address.ts'
import { Envelope } from '../../../src/membership/net/envelope.ts'
import { encodeMessage } from '../../../src/membership/wire/encode.ts'
import { MembershipCluster } from '../../support/membership/membership-node.ts'
import type { WorkerOrder, WorkerReport } from '../../support/membership/membership-worker.ts'

const LIMIT_MS = 20_000

const cluster = new MembershipCluster()
const workers: ChildProcess[] = []
let program: Bundle

beforeAll(async () => {
  program = await bundle('test/support/membership/membership-worker.ts')
})

afterAll(() => rm(program.folder, { recursive: true, force: true }))

afterEach(async () => {
  for (const worker of workers.splice(0)) if (worker.exitCode === null) worker.kill('SIGKILL')
  await cluster.closeAll()
})

function startWorker(name: string, seed: string): ChildProcess {
  const worker = fork(program.file, [name, seed])
  workers.push(worker)
  return worker
}

async function reported<T extends WorkerReport['type']>(
  worker: ChildProcess,
  type: T,
): Promise<Extract<WorkerReport, { type: T }>> {
  const [message] = (await once(worker, 'message', { signal: AbortSignal.timeout(LIMIT_MS) })) as [WorkerReport]
  if (message.type !== type) throw new Error(`a report '${message.type}' instead of '${type}'`)
  return message as Extract<WorkerReport, { type: T }>
}

async function sendPacket(address: string, bytes: Uint8Array): Promise<void> {
  const { host, port } = tryParseHostPort(address)!
  const socket = createSocket('udp4')
  await new Promise<void>((resolve) => socket.send(new Envelope('test').wrapPacket(bytes), port, host, () => resolve()))
  socket.close()
}

function order(worker: ChildProcess, message: WorkerOrder): void {
  worker.send(message)
}

it('a refutation that arrived during a stall is read before the suspicion expires', async () => {
  // With two members, a suspicion needs no confirmations and lasts 300 ms. b refutes it as soon as it receives it.
  const [b] = await cluster.form('b')
  const worker = startWorker('blocked', b!.membership.address)
  const { address } = await reported(worker, 'joined')
  await b!.untilState('blocked', 'alive')
  order(worker, { type: 'blockWhenSuspecting', ms: 3_000, listenMs: 100 })
  await reported(worker, 'waiting')
  const incarnation = b!.membership.member('b')!.incarnation
  await sendPacket(address, encodeMessage({ type: 'suspect', node: 'b', incarnation, from: 'stranger' }))
  const { accused } = await reported(worker, 'listened')
  expect(accused[0]).toBe('suspect b')
  expect(accused).not.toContain('dead b')
  expect(b!.membership.member('b')!.incarnation).toBeGreaterThan(incarnation)
})

it('the process exits by itself after close', async () => {
  const [a] = await cluster.form('a')
  const worker = startWorker('closing', a!.membership.address)
  await reported(worker, 'joined')
  const exit = once(worker, 'exit', { signal: AbortSignal.timeout(LIMIT_MS) })
  order(worker, { type: 'close' })
  expect(await exit).toEqual([0, null])
})
