/** Three Socket.IO servers, two of them in child processes that receive SIGKILL, SIGSTOP or SIGTERM. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import type { Server } from 'socket.io'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { heard, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
const servers = new SocketIoServers()
let program: Bundle
let children: ChildProcess[] = []
let node: ShoalNode
let io: Server

beforeEach(async () => {
  program = await bundle('test/support/add-ons/socket-io-program.ts')
  node = await nodes.start('a')
  io = servers.serve(node)
  children = ['b', 'c'].map((name) => fork(program.file, [nodes.cluster, name, node.address], { execArgv: [] }))
  await Promise.all(children.map((child) => once(child, 'message')))
  await node.waitForServices(['shoal.socket.io.chat'], { min: 3 })
})
afterEach(async () => {
  for (const child of children) child.kill('SIGKILL')
  await nodes.close()
  await servers.close()
  await rm(program.folder, { recursive: true, force: true })
})

it('none of 1,000 fetchSockets fails while one of three servers is killed', async () => {
  const found: string[] = []
  let begun = 0
  const caller = async (): Promise<void> => {
    while (begun < 1_000) {
      if (++begun === 500) children[1]?.kill('SIGKILL')
      found.push(
        (await io.timeout(60_000).fetchSockets())
          .map(({ data }) => data)
          .sort()
          .join(),
      )
    }
  }
  await Promise.all(Array.from({ length: 10 }, caller))
  expect(found).toHaveLength(1_000)
  expect(new Set(found)).toEqual(new Set(['b,c', 'b']))
})

it('requests time out while a server is suspended, and it receives all messages in order after it resumes', async () => {
  await io.fetchSockets()
  children[1]?.kill('SIGSTOP')
  await until('it is suspected', () => stateOf(node, 'c') === 'suspect', { within: 25_000 })
  const numbers = Array.from({ length: 5_000 }, (_, n) => n)
  for (const n of numbers) io.serverSideEmit('news', n)
  await expect(io.timeout(200).fetchSockets()).rejects.toThrow('timeout reached')
  children[1]?.kill('SIGCONT')
  await io.timeout(20_000).fetchSockets()
  expect(await io.serverSideEmitWithAck('heard')).toEqual([numbers, numbers])
})

it('on SIGTERM a server exits without waiting for its streams, and delivers what its disconnect handlers send', async () => {
  const byes = heard(io, 'bye')
  await io.fetchSockets()
  const ended = once(children[1] as ChildProcess, 'exit')
  children[1]?.kill('SIGTERM')
  expect(await ended).toEqual([null, 'SIGTERM'])
  expect(byes).toEqual(Array.from({ length: 1_000 }, (_, n) => [n]))
})
