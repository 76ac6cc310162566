/** HTTP clients that leave, in a cluster that mixes the last release without abandoned calls with this version. */
import { expect, it, onTestFinished } from 'vitest'
import { createGateway } from '../../src/http/index.ts'
import * as shoal from '../../src/index.ts'
import { WebServers } from '../support/http/http-shop.ts'
import { LeavingClients } from '../support/http/leaving-clients.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { importReleaseWithGateway, isInHistory } from '../support/package/released-versions.ts'

const RELEASE = '2.0.0'
const current = { ...shoal, createGateway }
const FINISHED = { charge: 'done', seat: 'done' }
const CANCELLED = { charge: 'cancelled', seat: 'CANCELLED' }

// An old provider that read the new cancel frame as an expired deadline would answer DEADLINE_EXCEEDED for the seat.
it.skipIf(!isInHistory(RELEASE)).each([
  { gateway: 'this version', provider: RELEASE, steps: 'this version', expected: CANCELLED },
  { gateway: RELEASE, provider: 'this version', steps: RELEASE, expected: CANCELLED },
  { gateway: 'this version', provider: 'this version', steps: RELEASE, expected: FINISHED },
])(
  'a client leaves a gateway of $gateway, whose provider of $provider calls a service of $steps: $expected.charge',
  async ({ expected, ...releases }) => {
    const released = (await importReleaseWithGateway(RELEASE)) as typeof current
    const [nodes, servers, clients] = [new TestNodes(), new WebServers(), new LeavingClients()]
    onTestFinished(() => servers.close())
    const seeds: string[] = []
    const start = async (release: string) => {
      const library = release === RELEASE ? released : current
      const node = await library.createNode({ cluster: nodes.cluster, bind: '127.0.0.1:0', seeds: [...seeds] })
      onTestFinished(() => node.close())
      seeds.push(node.address)
      return { library, node }
    }
    const steps = await start(releases.steps)
    const provider = await start(releases.provider)
    const web = await start(releases.gateway)
    await clients.provideSteps(steps.library, steps.node)
    await clients.provideCheckout(provider.library, provider.node)
    await Promise.all([web.node.waitForServices(['checkout', 'steps']), provider.node.waitForServices(['steps'])])
    const url = await servers.listen(web.library.createGateway(web.node, [clients.contractOf(web.library)]).listener)

    expect(await clients.leave(url, 'POST /pay')).toEqual(expected)
    for (const route of ['POST /poll', 'GET /search', 'POST /answer'])
      expect(await clients.leave(url, route), route).toEqual(CANCELLED)
    for (const { node } of [web, provider]) expect(await node.callCb('steps', 'seat', [])).toBe('done')
    expect(provider.node.inspect().rpc.handlers).toMatchObject({ inFlight: 0, cancelledRunning: 0 })
  },
)
