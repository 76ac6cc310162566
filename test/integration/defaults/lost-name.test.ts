/** The liveness of a node that loses its name, with and without the option `defaults`. */
import { afterEach, describe, expect, it } from 'vitest'
import { isShoalError, type NodeOptions } from '../../../src/index.js'
import { TestNodes } from '../../support/nodes/test-nodes.js'
import { gate } from '../../support/until.js'

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Lets two nodes with the same name meet, and waits until the newer node has lost the name. */
async function loseName(options: NodeOptions) {
  const older = await nodes.start('twin', options)
  const newer = await nodes.start('twin', { ...options, seeds: [] })
  const lost = gate()
  newer.on('fault', (fault) => isShoalError(fault, 'NAME_CONFLICT') && lost.open())
  await newer.join([older.address])
  await lost.opened
  return { older, newer }
}

describe('diesWithoutName', () => {
  it('a node that has lost its name is not live until it rejoins, and stays live after a later leave', async () => {
    const { older, newer } = await loseName({ defaults: '1.5' })
    expect([older.health().live, newer.health().live]).toEqual([true, false])
    await older.close()
    await newer.join([])
    expect(newer.health().live).toBe(true)
    await newer.leave()
    expect(newer.health().live).toBe(true)
  })

  it('without the option, the node stays live', async () => {
    const { newer } = await loseName({})
    expect(newer.health()).toMatchObject({ live: true, ready: false })
  })
})
