/** Tests `shoal doctor` against real nodes on loopback that are misconfigured or stalled. */

import { afterEach, describe, expect, it } from 'vitest'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { eventually, refusingAddress } from '../../support/cli/run-cli.ts'
import { doctorFailures } from '../../support/cli/run-doctor.ts'
import { NodeProcesses } from '../../support/nodes/node-process.ts'
import { until } from '../../support/until.ts'

const [KEY, OTHER_KEY] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'))
const nodes: ShoalNode[] = []

async function start(options: NodeOptions): Promise<ShoalNode> {
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', seeds: [], ...options })
  nodes.push(node)
  return node
}

async function cluster(count: number, prefix: string): Promise<string> {
  const first = await start({ name: `${prefix}-1` })
  const rest = Array.from({ length: count - 1 }, (_, index) =>
    start({ name: `${prefix}-${index + 2}`, seeds: [first.address] }),
  )
  const all = [first, ...(await Promise.all(rest))]
  await until('all know each other', () => all.every((node) => node.members().length === count))
  return first.address
}

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.close()))
})

describe('shoal doctor', { timeout: 90_000 }, () => {
  it('finds no problem in a healthy cluster of ten nodes', async () => {
    const seed = await cluster(10, 'api')
    await eventually(async () => {
      expect(await doctorFailures(seed)).toEqual([])
    })
  })

  it('distinguishes a seed that is not listening from a seed with another cluster name or key', async () => {
    const plain = (await start({ name: 'plain' })).address
    const encrypted = (await start({ name: 'sealed', keys: [KEY ?? ''] })).address
    const closed = await refusingAddress()
    const found = await Promise.all([
      doctorFailures(closed),
      doctorFailures(plain, { SHOAL_CLUSTER: 'shops' }),
      doctorFailures(encrypted),
      doctorFailures(encrypted, { SHOAL_KEYS: OTHER_KEY ?? '' }),
      doctorFailures(plain, { SHOAL_KEYS: KEY ?? '' }),
    ])
    expect(found).toEqual([
      [expect.stringMatching(`^seeds: nothing is listening at ${closed}: start`)],
      [expect.stringMatching(`${plain} is not in the cluster 'shops'.*SHOAL_CLUSTER`)],
      [expect.stringMatching(`${encrypted} uses encryption keys, but this command has none: set SHOAL_KEYS`)],
      [expect.stringMatching(`${encrypted} uses different keys`)],
      [expect.stringMatching(`${plain} has no keys`)],
    ])
    await eventually(async () => {
      expect(await doctorFailures(encrypted, { SHOAL_KEYS: KEY ?? '' })).toEqual([])
    })
  })

  it('reports an unreachable advertised address', async () => {
    const seed = await cluster(2, 'api')
    const advertise = await refusingAddress()
    await start({ name: 'lost', seeds: [seed], advertise })
    await eventually(async () => {
      const found = await doctorFailures(seed)
      expect(found).toContainEqual(expect.stringMatching(`^addresses: 'lost' advertises ${advertise}, .*'advertise'`))
    })
  })

  it('reports a duplicate node name, and two clusters that have not merged', async () => {
    const [one, two] = [await start({ name: 'twin' }), await start({ name: 'twin' })]
    expect(await doctorFailures(`${one.address},${two.address}`)).toContainEqual(
      expect.stringMatching(`names: 2 nodes are called 'twin', at ${one.address} and ${two.address}`),
    )
    const [left, right] = [await cluster(2, 'left'), await cluster(3, 'right')]
    await eventually(async () => {
      expect(await doctorFailures(`${left},${right}`)).toEqual([
        expect.stringMatching(/^views: 'left-1', 'left-2' and 'right-1', .* do not know each other: .*'seeds'/),
      ])
    })
  })

  it('reports a suspended process', async () => {
    const processes = await NodeProcesses.prepare()
    try {
      const seed = (await start({ name: 'api-1', cluster: processes.cluster })).address
      const { process, address } = await processes.start('stopped', { seeds: [seed] })
      process.pause()
      const stalled = expect.stringMatching(`'stopped' is .*${address} accepts connections but does not respond`)
      const env = { SHOAL_CLUSTER: processes.cluster }
      await eventually(async () => {
        expect(await doctorFailures(seed, env, ['--timeout', '1'])).toContainEqual(stalled)
      })
    } finally {
      await processes.stop()
    }
  })

  it('reports no failure for a node whose authorize hook refuses the stats', async () => {
    const { address } = await start({ name: 'api', authorize: ({ service }) => service !== NODE_MODULE })
    await eventually(async () => {
      expect(await doctorFailures(address)).toEqual([])
    })
  })
})
