/** Runs the comparison of the gateway with Fastify briefly, on real processes. Nothing here depends on speed. */
import { expect, it, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { FASTIFY_ROWS } from '../lib/gateway-rows.ts'
import { parseCommandLine } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import { gatewaySuite } from '../suites/gateway.ts'

it('the gateway suite gets correct responses from both servers, and reports their ratio for each row', async () => {
  const args = ['gateway', '--quick', '--repeats', '1', '--requests', FASTIFY_ROWS.map(({ name }) => name).join()]
  const command = parseCommandLine(args, ['gateway'], () => [])
  if (command.do !== 'run') throw new Error('the command line asks for no run')
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const { misses, figures } = await runSuites([gatewaySuite], command.options, owner, new AbortController().signal)
  expect(misses).toEqual([])
  expect(figures).toHaveLength(3 * FASTIFY_ROWS.length)
  for (const { title } of FASTIFY_ROWS) {
    const measured = (name: string) => figures.find(({ row, column }) => row === title && column === name)!.values[0]!
    expect(measured('ratio')).toBeCloseTo(measured('gateway.listener') / measured('Fastify'))
  }
})
