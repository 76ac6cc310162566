/** Tests that a command which joins the cluster never becomes a holder of job IDs. Nodes on loopback. */
import { expect, it } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { runOnce } from '../../../src/once/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { until } from '../../support/until.ts'

it('emits a fault for the job IDs of a leaving node if the only other member is shoal listen', async () => {
  await using node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
  const faults: string[] = []
  node.on('fault', ({ message }) => faults.push(message))
  const screen = recordingScreen()
  const listening = runCli(['listen', 'orders.*'], { SHOAL_SEEDS: node.address, SHOAL_CLUSTER: 'shop' }, screen)
  try {
    await until('the command listens', () => node.getNodes('shoal.events').length === 1)
    expect(await runOnce(node, 'report:monday', () => {})).toMatchObject({ ran: true })
    await node.shutdown()
  } finally {
    screen.interrupt()
    await listening
  }
  expect(faults).toContainEqual(expect.stringContaining('could not hand over its job IDs'))
})
