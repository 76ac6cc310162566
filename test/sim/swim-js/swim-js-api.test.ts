/**
 * The tuning that `shoal/swim` derives from swim-js options, in a scenario where swim-js itself declares over a hundred
 * running members dead.
 */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { membershipOptions } from '../../../src/swim/options.ts'
import { seeds } from '../../support/suite-size.ts'

const NODES = 20
const { tuning = {} } = membershipOptions({ local: { host: '127.0.0.1:11000' }, interval: 100 })

it('with 10 % packet loss no running member is declared dead, and a killed process is detected within 0.2 s', () => {
  const noticedMs: number[] = []
  for (const seed of seeds(4)) {
    const cluster = new Cluster({ nodes: NODES, seed, tuning })
    const declaredDead: string[] = []
    let killedAt = Number.POSITIVE_INFINITY
    cluster.watch((seen) => {
      if (seen.type !== 'member' || seen.event !== 'dead') return
      declaredDead.push(seen.member)
      noticedMs.push(seen.at - killedAt)
    })
    cluster.startAll(500)
    cluster.run(1_000)
    cluster.network.conditions.lossRate = 0.1
    cluster.run(12_000)
    expect(declaredDead, `seed ${seed}`).toEqual([])
    killedAt = cluster.now
    cluster.crash(7, false)
    cluster.run(5_000)
    expect(declaredDead, `seed ${seed}`).toEqual(Array(NODES - 1).fill(cluster.nameOf(7)))
  }
  expect(noticedMs.sort((a, b) => a - b)[noticedMs.length >> 1]).toBeLessThan(200)
})
