/** Jobs, events with retries and Socket.IO in a cluster that mixes the latest release with this version, on loopback. */
import { Server } from 'socket.io'
import { afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import type { ShoalNode } from '../../src/index.ts'
import * as main from '../../src/index.ts'
import * as once from '../../src/once/index.ts'
import * as socketIo from '../../src/socket-io/index.ts'
import { heard, SocketIoServers } from '../support/add-ons/socket-io-servers.ts'
import { recordingScreen } from '../support/cli/recording-screen.ts'
import { OPERATOR_TOKEN, runCli } from '../support/cli/run-cli.ts'
import {
  importReleaseWithAddOns,
  isInHistory,
  LATEST_RELEASE,
  type ShoalWithAddOns,
} from '../support/package/released-versions.ts'
import { gate, until } from '../support/until.ts'

const CLUSTER = 'mixed'
const PATIENT = { timeout: 60_000 }
const current: ShoalWithAddOns = { ...main, ...once, ...socketIo }

interface Replica {
  readonly shoal: ShoalWithAddOns
  readonly node: ShoalNode
}

describe.skipIf(!isInHistory(LATEST_RELEASE))(`a cluster of release ${LATEST_RELEASE} and this version`, () => {
  let released: ShoalWithAddOns
  let replicas: Replica[] = []
  let started = 0

  beforeAll(async () => {
    released = await importReleaseWithAddOns(LATEST_RELEASE)
  })
  afterEach(async () => {
    await Promise.all(replicas.map(({ node }) => node.close()))
    replicas = []
  })

  async function start(shoal: ShoalWithAddOns): Promise<Replica> {
    const name = `${shoal === current ? 'new' : 'old'}-${++started}`
    const seeds = replicas.map(({ node }) => node.address)
    const operators = { tokens: [OPERATOR_TOKEN] }
    const node = await shoal.createNode({ cluster: CLUSTER, name, bind: '127.0.0.1:0', seeds, operators })
    const replica = { shoal, node: node.on('fault', () => {}) }
    replicas.push(replica)
    await until(`all nodes know ${name}`, () =>
      replicas.every((each) => each.node.members().filter(({ state }) => state === 'alive').length === replicas.length),
    )
    return replica
  }

  /** Starts a node that takes part in `shoal/once` from its start, as a program with a cron job does. */
  async function startParticipant(shoal: ShoalWithAddOns): Promise<Replica> {
    const replica = await start(shoal)
    shoal.cronCoordinator(replica.node)
    await until('all nodes know all participants', () =>
      replicas.every(({ node }) => node.getNodes('shoal.once').length === replicas.length),
    )
    return replica
  }

  async function stop(replica: Replica): Promise<void> {
    replicas = replicas.filter((each) => each !== replica)
    await replica.node.leave()
    await replica.node.close()
  }

  it('runs each ID once at every step of a rolling upgrade, and of the start of a rollback', async () => {
    const ids: string[] = []
    const runs: string[] = []
    const offer = ({ shoal, node }: Replica, id: string) =>
      shoal.runOnce(node, id, () => void runs.push(id), { retry: id.endsWith('retry') })

    /** Each node runs IDs of its own. All nodes then compete for new IDs, and offer every earlier ID again. */
    async function offerEverywhere(step: string): Promise<void> {
      for (const kind of ['plain', 'retry']) {
        const own = replicas.map((replica) => [replica, `${step}:${replica.node.name}:${kind}`] as const)
        await Promise.all(own.map(([replica, id]) => offer(replica, id)))
        ids.push(...own.map(([, id]) => id), `${step}:contested:${kind}`)
      }
      await Promise.all(ids.flatMap((id) => replicas.map((replica) => offer(replica, id))))
      expect([...runs].sort(), step).toEqual([...ids].sort())
    }

    const old = [await startParticipant(released), await startParticipant(released), await startParticipant(released)]
    await offerEverywhere('before')
    for (const replica of old) {
      await startParticipant(current)
      await offerEverywhere(`beside ${replica.node.name}`)
      await stop(replica)
      await offerEverywhere(`without ${replica.node.name}`)
    }
    const upgraded = [...replicas]
    await startParticipant(released)
    for (const replica of upgraded) await stop(replica)
    await offerEverywhere('rolled back')
  })

  it('drains a released node with drain --all', async () => {
    const { node } = await start(released)
    const env = { SHOAL_CLUSTER: CLUSTER, SHOAL_SEEDS: node.address, SHOAL_OPERATOR_TOKENS: OPERATOR_TOKEN }
    const screen = recordingScreen()
    await runCli(['drain', node.name, '--all', '--json', '--timeout', '60'], env, screen)
    expect(screen.printed.map((line) => JSON.parse(line))).toMatchObject([{ drained: true, background: 'drained' }])
  })

  describe.each(['sender', 'receiver'])('with the release as the %s', (role) => {
    async function startPair(): Promise<[sender: Replica, receiver: Replica]> {
      const [old, upgraded] = [await start(released), await start(current)]
      return role === 'sender' ? [old, upgraded] : [upgraded, old]
    }

    it('redelivers an event with the same ID after its handler has thrown', async () => {
      const [{ node: publisher }, { node: subscriber }] = await startPair()
      const deliveries: unknown[] = []
      await subscriber.subscribe(
        'orders.placed',
        (data, _name, { id, retry }) => {
          deliveries.push({ data, id, retry })
          if (retry === 0) throw new Error('try later')
        },
        { group: 'mailer', retries: 3 },
      )
      await subscriber.subscribe('ready', () => {})
      await until('the subscriptions are known', async () => (await publisher.publish('ready', null)) > 0)
      const { id, groups } = await publisher.publish('orders.placed', 42, { receipt: true })
      expect(groups).toEqual(['mailer'])
      await until('the event has been handled', () => deliveries.length > 1 && publisher.inspect().events.held === 0)
      expect(deliveries).toEqual([0, 1].map((retry) => ({ data: 42, id, retry })))
    })

    it('broadcasts Socket.IO messages to the clients of the other server, and returns their acknowledgements', async () => {
      const [sender, receiver] = await startPair()
      const serve = ({ shoal, node }: Replica) => {
        const servers = new SocketIoServers({ Server, createAdapter: shoal.createAdapter })
        onTestFinished(() => servers.close())
        return { servers, io: servers.serve(node) }
      }
      const [from, to] = [serve(sender), serve(receiver)]
      const client = await to.servers.connect(to.io)
      const news = heard(client, 'news')
      client.on('question', (answer: (value: string) => void) => answer('yes'))
      await until('the client is known', async () => (await from.io.fetchSockets().catch(() => [])).length === 1)

      for (const number of [1, 2, 3]) from.io.emit('news', number)
      expect(await from.io.timeout(PATIENT.timeout).emitWithAck('question')).toEqual(['yes'])
      expect(news).toEqual([[1], [2], [3]])
    })
  })

  it('waits with handled until a released subscriber has finished', async () => {
    const [{ node: subscriber }, { node: publisher }] = [await start(released), await start(current)]
    const [begun, finished] = [gate(), gate()]
    const handler = (): Promise<void> => {
      begun.open()
      return finished.opened
    }
    await subscriber.subscribe('orders.placed', handler, { group: 'mailer', retries: 3 })
    await subscriber.subscribe('probe', () => {})
    const probe = async (): Promise<boolean> => (await publisher.publish('probe', null)) === 1
    await until('the subscriptions are known', probe)

    let isHandled = false
    const published = publisher.publish('orders.placed', 42, { handled: ['mailer'], ...PATIENT })
    void published.then(() => (isHandled = true))
    await Promise.race([begun.opened, published])
    await probe()
    expect(isHandled).toBe(false)
    finished.open()
    expect(await published).toBe(1)
  })
})
