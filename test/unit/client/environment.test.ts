/** The variables that `createClient` reads. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { createClient } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

it('a client refuses an unknown SHOAL_PROFILE, and names the variable', async () => {
  const nodes = new TestNodes()
  onTestFinished(() => nodes.close())
  const node = await nodes.start('node')
  vi.stubEnv('SHOAL_PROFILE', 'debgu')
  onTestFinished(() => void vi.unstubAllEnvs())
  const connected = createClient({ cluster: nodes.cluster, seeds: [node.address] }).then((client) => client.close())
  const message = expect.stringContaining('SHOAL_PROFILE')
  await expect(connected).rejects.toMatchObject({ code: 'INVALID_OPTION', message })
})
