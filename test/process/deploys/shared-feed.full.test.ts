/** The viewers of a shared feed, while the providers behind their gateway are killed and replaced. */
import { expect, it, onTestFinished } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { ViewersRequests } from '../../../harness/viewers-program.ts'
import { createGateway } from '../../../src/http/index.ts'
import { Counters } from '../../support/http/counter-service.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const VIEWERS = 8_000
const KEY = 'lamp'

it('8,000 viewers stay connected and get the last state after a SIGKILL of the owner and a rolling deploy', async () => {
  const [nodes, servers, processes] = [new TestNodes(), new WebServers(), new ProcessOwner()]
  onTestFinished(async () => {
    await processes.stop()
    await servers.close()
    await nodes.close()
  })
  const program = await processes.bundle('test/support/http/counter-provider.ts')
  const viewers = processes.fork<ViewersRequests>(await processes.bundle('harness/viewers-program.ts'))
  const folder = processes.createFolder()
  const gateway = await nodes.start('gateway')
  const startProvider = async (name: string): Promise<ManagedProcess> => {
    const options = { cluster: nodes.cluster, name, bind: '127.0.0.1:0', seeds: [gateway.address] }
    const provider = processes.fork(program, { name, args: [JSON.stringify(options), folder] })
    await until(`${name} is ready`, () => gateway.getNodes(Counters).includes(name), { show: () => provider.stderr })
    return provider
  }
  let count = 0
  const update = () => gateway.stub(Counters).raiseTo(KEY, ++count)
  /** The updates race with the signal, and with the gateway's new call. */
  const stopDuringUpdates = async (provider: ManagedProcess, signal: NodeJS.Signals): Promise<void> => {
    await update()
    await Promise.all([update(), provider.kill(signal)])
    await update()
    await viewers.request('waitFor', count)
  }

  const old = await Promise.all(['old-1', 'old-2', 'old-3'].map(startProvider))
  await update()
  const origin = await servers.listen(createGateway(gateway, [Counters]).listener)
  await viewers.request('connect', `${origin}/counters/${KEY}`, VIEWERS)

  const [owner] = gateway.getNodes(Counters, { key: KEY })
  await stopDuringUpdates(old.find(({ name }) => name === owner) as ManagedProcess, 'SIGKILL')
  for (const provider of old.filter(({ isRunning }) => isRunning)) {
    await startProvider(provider.name.replace('old', 'new'))
    await stopDuringUpdates(provider, 'SIGTERM')
  }

  expect(await viewers.request('totals')).toMatchObject({ viewers: VIEWERS, closed: 0, olderStates: 0 })
})
