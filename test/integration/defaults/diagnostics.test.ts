/** How `inspect` and `shoal doctor` show which nodes set the option `defaults`. */
import { afterEach, expect, it } from 'vitest'
import { doctorFindings } from '../../support/cli/run-doctor.js'
import { TestNodes } from '../../support/nodes/test-nodes.js'
import { until } from '../../support/until.js'

const nodes = new TestNodes()
afterEach(() => nodes.close())

it('inspect shows the set only if the node has the option', async () => {
  expect((await nodes.start('new', { defaults: '1.5' })).inspect().defaults).toBe('1.5')
  expect((await nodes.start('old')).inspect()).not.toHaveProperty('defaults')
})

it('doctor has one note that names the nodes without the option', { timeout: 90_000 }, async () => {
  const seed = await nodes.start('new', { defaults: '1.5' })
  const notes = async () =>
    (await doctorFindings(seed.address, { SHOAL_CLUSTER: nodes.cluster })).filter(({ check }) => check === 'defaults')
  expect(await notes()).toEqual([])
  await nodes.start('old-1')
  await nodes.start('old-2')
  await until('the seed knows all nodes', () => seed.members().length === 3)
  expect(await notes()).toMatchObject([
    { ok: true, remark: true, text: expect.stringMatching(/not set on 'old-\d', 'old-\d': /) },
  ])
})
