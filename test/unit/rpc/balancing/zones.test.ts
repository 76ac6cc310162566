/** The option `zone` of nodes and of calls. `load-balancing.test.ts` tests when calls leave their zone. */
import { describe, expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

describe('nodes with zones', () => {
  it('prefer their own zone, fail over to other zones, and follow the call options only and any', async () => {
    await using net = createTestNetwork()
    const web = await net.node({ name: 'web', zone: 'a' })
    const plain = await net.node({ name: 'plain' })
    let isBroken = false
    for (const zone of ['a', 'b', undefined]) {
      const node = await net.node({ name: `in-${zone}`, ...(zone === undefined ? {} : { zone }) })
      const where = (): string => {
        if (isBroken && zone === 'a') throw new Error('no database')
        return `${zone}`
      }
      await node.provide('shop', { where })
    }
    await net.settled()
    expect(web.getInstances('shop').map(({ node, zone }) => [node, zone])).toEqual(
      expect.arrayContaining([
        ['in-a', 'a'],
        ['in-b', 'b'],
        ['in-undefined', undefined],
      ]),
    )
    const answers = async (zone?: 'any' | 'only'): Promise<unknown[]> => {
      const seen = new Set<unknown>()
      for (let i = 0; i < 40; i++)
        seen.add(await net.run(web.callCb('shop', 'where', [], { zone }).catch(() => 'failed')))
      return [...seen].sort()
    }
    expect(await answers()).toEqual(['a'])
    expect(await answers('only')).toEqual(['a'])
    expect(await answers('any')).toEqual(['a', 'b', 'undefined'])
    isBroken = true
    expect(await answers()).toEqual(['b', 'failed', 'undefined'])
    expect(await answers('only')).toEqual(['failed'])
    await expect(net.run(plain.callCb('shop', 'where', [], { zone: 'only' }))).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining('SHOAL_ZONE'),
    })
  })

  it('get a note from doctor if one node is alone in its zone while other zones have several', () => {
    const visit = (name: string, zone: string) => {
      const address = `10.0.0.${name}:7946`
      const own = { name, address, state: 'alive', tags: { _b: name, _z: zone }, rpcAddress: address }
      return { address, own, members: [], withoutUdp: [] } as unknown as Parameters<typeof diagnose>[0][number]
    }
    const zones = (...names: string[]) =>
      diagnose(
        names.map((zone, i) => visit(`${i + 1}`, zone)),
        'shop',
      ).filter(({ check }) => check === 'zones')
    expect(zones('eu-1a', 'eu-1a', 'eu-la')).toMatchObject([{ ok: true, text: expect.stringContaining("'eu-la'") }])
    expect(zones('eu-1a', 'eu-1b')).toMatchObject([{ ok: true, text: '2 in use' }])
  })
})
