/** Tests the `runs` command against nodes that use `shoal/once`. */
import { expect, it } from 'vitest'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { keepOne, runOnce } from '../../../src/once/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { until } from '../../support/until.ts'

async function runs({ address }: ShoalNode): Promise<string[]> {
  const screen = recordingScreen()
  await runCli(['runs'], { SHOAL_SEEDS: address, SHOAL_CLUSTER: 'shop' }, screen)
  return [...screen.printed, ...screen.notes]
}

it('runs shows the latest run of each job and its node, even after that node has left', async () => {
  await using one = await createNode({ cluster: 'shop', name: 'one', bind: '127.0.0.1:0' })
  await using two = await createNode({ cluster: 'shop', name: 'two', bind: '127.0.0.1:0', seeds: [one.address] })
  expect(await runs(one)).toEqual(['no node uses shoal/once'])
  one.on('fault', () => {})
  let works = false
  await using _worker = await keepOne(one, 'outbox', ({ signal }) => {
    works = true
    return new Promise((resolve) => signal.addEventListener('abort', resolve))
  })
  await Promise.all([runOnce(one, 'report:monday', () => {}), runOnce(two, 'report:monday', () => {})])
  await runOnce(two, 'report:tuesday', () => {})
  await runOnce(one, 'backup:1', () => {}, { quorum: 3 })
  await runOnce(one, 'import:2', () => Promise.reject(new Error('no database'))).catch(() => {})
  await until('the worker works', () => works)
  await two.leave()
  expect(await runs(one)).toEqual([
    expect.stringMatching(/^JOB +STATE +AGO +NODE +LAST-SUCCESS +FAILED +MISSED +ID$/),
    expect.stringMatching(/^backup +never +- +- +- +0 +1 +-$/),
    expect.stringMatching(/^import +failed +\d+s +one +- +1 +0 +import:2$/),
    expect.stringMatching(/^outbox +running +\d+s +one +- +0 +0 /),
    expect.stringMatching(/^report +succeeded +\d+s +two +\d+s +0 +0 +report:tuesday$/),
  ])
})
