/** Socket.IO's connection state recovery in a cluster that mixes a release with this version, on loopback. */
import { Server } from 'socket.io'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../src/index.ts'
import { heard, SocketIoServers } from '../support/add-ons/socket-io-servers.ts'
import { importReleaseWithAddOns, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

describe.each(WIRE_RELEASES)('a cluster of release %s and this version', (release) => {
  it.skipIf(!isInHistory(release))('replays events from the released server after a volatile event', async () => {
    const released = await importReleaseWithAddOns(release)
    const options = { cluster: 'mixed', bind: '127.0.0.1:0' }
    const oldNode = await released.createNode(options)
    const newNode = await createNode({ ...options, seeds: [oldNode.address] })
    const oldServers = new SocketIoServers({
      Server,
      createAdapter: (node) => released.createAdapter(node, { name: 'shop' }),
    })
    const newServers = new SocketIoServers()
    onTestFinished(async () => {
      await Promise.all([oldNode.close(), newNode.close()])
      await Promise.all([oldServers.close(), newServers.close()])
    })
    const sender = oldServers.serve(oldNode)
    const io = newServers.serve(newNode, { name: 'shop' }, { connectionStateRecovery: {} })
    const client = await newServers.connect(io)
    const [news, ticks] = [heard(client, 'news'), heard(client, 'tick')]
    await until('the client is known', async () => (await sender.fetchSockets().catch(() => [])).length === 1)

    sender.emit('news', 'before')
    await until('a volatile event has arrived', () => sender.volatile.emit('tick', 'text') && ticks.length > 0)
    client.io.engine.close()
    await until('the client has noticed', () => !client.connected)
    sender.emit('news', 'missed')
    await sender.timeout(60_000).fetchSockets()
    client.connect()
    await until('the client is back', () => client.connected)
    expect([client.recovered, news.map(([text]) => text)]).toEqual([true, ['before', 'missed']])
  })
})
