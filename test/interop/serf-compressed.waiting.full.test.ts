/**
 * Serf agents must be able to read what a node with `compress` sends. The agents compress too, so this covers both
 * directions.
 */
import { afterAll, expect, it } from 'vitest'
import { Membership } from '../../src/membership/index.ts'
import { encodeCompressed } from '../../src/membership/wire/compress.ts'
import { encodeTags } from '../../src/membership/wire/tags.ts'
import { eventually, SerfCluster, serfMissing } from '../support/membership/serf.ts'

const missing = serfMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the interop tests with serf are skipped: ${missing}\n\n`)

let cluster: SerfCluster | undefined
let membership: Membership | undefined
afterAll(async () => {
  await membership?.close()
  await cluster?.stop()
})

it.skipIf(missing !== undefined)('serf agents read compressed push/pulls and packets', async () => {
  // The tags are large enough to be compressed in the push/pull of the join and in every packet that carries them.
  const tags = { role: 'shoal', long: 'abcdefgh'.repeat(50) }
  expect(encodeCompressed(encodeTags(tags)).length).toBeLessThan(encodeTags(tags).length / 2)
  cluster = await SerfCluster.start(['127.0.0.21', '127.0.0.22', '127.0.0.23'])
  const { agents } = cluster
  membership = await Membership.start({
    cluster: '',
    name: 'packed',
    bind: '127.0.0.1:0',
    delegateProtocol: 'serf',
    compress: true,
    tuning: { pushPullIntervalMs: 1_000 },
    tags,
  })
  const [joined] = await membership.join([agents[0]?.address ?? ''])
  expect(joined?.error).toBeUndefined()
  const allAgentsShow = async (wanted: Readonly<Record<string, string>>): Promise<boolean> => {
    const views = await Promise.all(agents.map((agent) => agent.members()))
    return views.every((members) => {
      const found = members.find(({ name }) => name === 'packed')
      return found?.status === 'alive' && JSON.stringify(found.tags) === JSON.stringify(wanted)
    })
  }
  await eventually('every agent shows the tags', () => allAgentsShow({ long: tags.long, role: tags.role }))
  membership.setTags({ role: 'other', long: 'ijklmnop'.repeat(50) })
  await eventually('every agent shows the new tags', () =>
    allAgentsShow({ long: 'ijklmnop'.repeat(50), role: 'other' }),
  )
  await eventually(
    'all four are alive',
    () => membership?.members().filter(({ state }) => state === 'alive').length === 4,
  )
  expect(cluster.protocolErrors()).toEqual([])
})
