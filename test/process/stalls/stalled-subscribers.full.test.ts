/** A publisher with a heap limit of 128 MB has one healthy subscriber, and 50 subscribers whose process is stopped. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'
import { createNode } from '../../../src/index.ts'
import { until } from '../../support/until.ts'

const STALLED = 50

it.skipIf(process.platform === 'win32').each([
  { count: 5_000, bytes: 200, perTick: 50 },
  { count: 100, bytes: 1_000_000, perTick: 1 },
])('the healthy subscriber gets all $count events of $bytes bytes', { timeout: 180_000 }, async (load) => {
  const program = await bundle('src/index.ts')
  onTestFinished(() => rm(program.folder, { recursive: true, force: true }))
  // This profile keeps the stopped nodes in the cluster.
  const options = { cluster: `stalled-${process.pid}-${load.bytes}`, bind: '127.0.0.1:0', profile: 'debug' } as const
  const healthy = await createNode({ ...options, name: 'healthy', seeds: [] })
  onTestFinished(() => healthy.close())
  const received = new Set<number>()
  await healthy.subscribe('tick', ({ id }: { id: number }) => {
    if (id > 0 && received.add(id).size % load.perTick === 0) publisher.send(received.size)
  })

  function start(flags: readonly string[], body: string): ChildProcess {
    const source = `
      import { once } from 'node:events'
      import { setTimeout as sleep } from 'node:timers/promises'
      import { createNode } from ${JSON.stringify(pathToFileURL(program.file).href)}
      const options = ${JSON.stringify({ ...options, seeds: [healthy.address] })}
      ${body}`
    const args = [...flags, '--input-type=module', '--eval', source]
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] })
    onTestFinished(() => void child.kill('SIGKILL'))
    return child
  }
  const stalled = start(
    [],
    `for (let i = 0; i < ${STALLED}; i++)
      await (await createNode({ ...options, name: 'web-' + i })).subscribe('tick', () => {})`,
  )
  const publisher = start(
    ['--max-old-space-size=128'],
    `const node = await createNode(options)
    const faults = []
    node.on('fault', ({ code, message }) => code === 'EVENT_LOST' && faults.push(message))
    while ((await node.publish('tick', { id: 0 })) <= ${STALLED}) await sleep(200)
    process.send('ready')
    await once(process, 'message')
    let received = 0
    process.on('message', (count) => (received = count))
    for (let id = 1; id <= ${load.count}; id++) {
      void node.publish('tick', { id, text: 'x'.repeat(${load.bytes}) })
      if (id % ${load.perTick} > 0) continue
      // On a busy machine, the publisher must not outrun the healthy subscriber.
      const hasLostEvent = () => faults.some((message) => message.includes("'healthy'"))
      do await sleep(20)
      while (id - received > ${4 * load.perTick} && !hasLostEvent())
    }
    process.send(faults)`,
  )
  const nextMessage = async (): Promise<unknown> =>
    (await Promise.race([once(publisher, 'message'), once(publisher, 'exit')]))[0]
  expect(await nextMessage()).toBe('ready')
  stalled.kill('SIGSTOP')
  publisher.send('start')
  const losses = await nextMessage()
  expect(losses).toContainEqual(expect.stringMatching(/'web-\d+'.*the queue of its events is full/))
  expect(losses).not.toContainEqual(expect.stringContaining("'healthy'"))
  await until('every event has arrived', () => received.size === load.count, { within: 30_000 })
  expect(publisher.signalCode ?? publisher.exitCode).toBeNull()
})
