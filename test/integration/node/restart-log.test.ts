/** What the other nodes log when a killed node restarts on another port, on real sockets. */
import { expect, it, onTestFinished } from 'vitest'
import { createNode, type NodeOptions } from '../../../src/index.ts'
import { until } from '../../support/until.ts'

const ignore = (): void => {}

async function start(options: NodeOptions) {
  const node = await createNode({ bind: '127.0.0.1:0', cluster: 'shop', ...options })
  onTestFinished(() => node.close())
  return node.on('fault', ignore)
}

it('the warning about a name at a second address gives a restart as a possible cause', async () => {
  const warnings: string[] = []
  const logger = { debug: ignore, info: ignore, error: ignore, warn: (message: string) => void warnings.push(message) }
  const seed = await start({ name: 'seed', logger, profile: 'wan' })
  const first = await start({ name: 'api', seeds: [seed.address] })
  await until('the seed lists the first process', () => seed.members().length === 2)
  // The successor binds first, so that it cannot get the same port.
  const second = await start({ name: 'api', seeds: [] })
  await first.close()
  await second.join([seed.address])
  await until('the seed lists the successor', () => seed.members().some(({ address }) => address === second.address))
  expect(warnings).toContainEqual(expect.stringMatching(/^member 'api' .*it has restarted there, or two nodes have/))
})
