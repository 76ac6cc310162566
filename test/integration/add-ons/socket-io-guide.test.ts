/** Runs the recipes in examples/socket-io on two servers. */
import type { Server } from 'socket.io'
import type { Socket as Client } from 'socket.io-client'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { trackPresence } from '../../../examples/socket-io/presence.ts'
import { limitChat } from '../../../examples/socket-io/rate-limit.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { heard, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { until } from '../../support/until.ts'

type Recipe = (io: Server, node: ShoalNode) => unknown

const all = new SocketIoServers()
let net: TestNetwork

beforeEach(() => {
  net = createTestNetwork()
})
afterEach(async () => {
  await net.close()
  await all.close()
})

async function start(name: string, install: Recipe): Promise<Server> {
  const node = await net.node({ name })
  const io = all.serve(node)
  io.use((socket, next) => {
    socket.data.user = socket.handshake.auth['user']
    next()
  })
  await install(io, node)
  await net.settled()
  return io
}

const login = (io: Server, user: string): Promise<Client> => all.connect(io, '/', { auth: { user } })

it('the presence recipe lists each user once, and reports a user as offline when the last connection closes', async () => {
  const [a, b] = [await start('a', trackPresence), await start('b', trackPresence)]
  const watcher = await login(a, 'eve')
  const [online, offline] = [heard(watcher, 'online'), heard(watcher, 'offline')]
  const who = async (): Promise<string[]> => (await watcher.emitWithAck('who')).sort()
  const firstTab = await login(a, 'ada')
  await login(b, 'ada')
  await login(b, 'bob')
  expect(await who()).toEqual(['ada', 'bob', 'eve'])
  expect(online.flat()).toEqual(expect.arrayContaining(['ada', 'bob']))

  firstTab.disconnect()
  await until('the first tab is closed', () => a.sockets.sockets.size === 1)
  expect([await who(), offline]).toEqual([['ada', 'bob', 'eve'], []])

  await net.run((net.nodes()[1] as ShoalNode).shutdown())
  expect([await who(), offline.flat().sort()]).toEqual([['eve'], ['ada', 'bob']])
})

it('the rate limit recipe allows each user ten messages a minute across all servers', async () => {
  const [a, b] = [await start('a', limitChat), await start('b', limitChat)]
  const [onA, onB, bob] = await Promise.all([login(a, 'ada'), login(b, 'ada'), login(b, 'bob')])
  const [messages, refusals] = [heard(bob, 'chat'), [heard(onA, 'refused'), heard(onB, 'refused')]]
  for (let n = 0; n < 8; n++) for (const tab of [onA, onB]) tab.emit('chat', n)
  await until('all messages are handled', () => messages.length + refusals.flat().length === 16)
  expect(messages).toHaveLength(10)

  bob.emit('chat', 'another user')
  await until('the message of another user has arrived', () => messages.length === 11)
  await net.advance(60_000)
  onA.emit('chat', 'next minute')
  await until('the message of the next minute has arrived', () => messages.length === 12)
  expect(messages.slice(10)).toEqual([
    ['bob', 'another user'],
    ['ada', 'next minute'],
  ])
})
