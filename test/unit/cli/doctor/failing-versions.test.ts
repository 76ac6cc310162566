/** Tests when a failure of the `calls` check names the versions of the service. */
import { expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { defineService, type Instance, method, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { probeNodes } from '../../../support/cli/doctor-simulation.ts'

interface Provider {
  readonly version: string
  readonly isBroken?: boolean
  readonly calls?: number
  /** The state in which `doctor` finds the instance after it has served its calls. */
  readonly later?: 'paused' | 'withdrawn' | 'sends no report'
}

const OLD: Provider = { version: '1.0.0' }
const BROKEN_OLD: Provider = { ...OLD, isBroken: true }
const BROKEN_NEW: Provider = { version: '1.1.0', isBroken: true }

/** Calls each provider, and returns the only failure of the `calls` check. */
async function failureOf(providers: readonly Provider[]): Promise<string | undefined> {
  await using net = createTestNetwork()
  const web = await net.node({ name: 'web' })
  const instances: Instance[] = []
  const reporting: ShoalNode[] = [web]
  for (const [index, { version, isBroken, calls = 5, later }] of providers.entries()) {
    const node = await net.node({ name: `payments-${index + 1}` })
    node.on('fault', () => {})
    const charge = (): void => {
      if (isBroken) throw new Error('no card')
    }
    const contract = defineService('payments', { version }, { charge: method<[], void>() })
    await net.run(node.provide(contract, { charge }))
    await net.settled()
    for (let count = 0; count < calls; count++)
      await net.run(web.call('payments', 'charge', [], { nodes: [node.name] }).catch(() => {}))
    const instance = node.getInstances('payments').find(({ local }) => local)!
    if (later !== 'withdrawn') instances.push(later === 'paused' ? { ...instance, status: 'paused' } : instance)
    if (later !== 'sends no report') reporting.push(node)
  }
  const findings = diagnose(await probeNodes(net, ...reporting), 'test', instances)
  const failures = findings.filter(({ check, ok }) => check === 'calls' && !ok).map(({ text }) => text)
  expect(failures).toEqual([expect.stringContaining('failed with REMOTE')])
  return failures[0]
}

it('a failure names the versions if they separate the failing instances from all others', async () => {
  expect(await failureOf([OLD, OLD, BROKEN_NEW, BROKEN_NEW])).toContain(
    ". The versions differ: the failing instances run 1.1.0, and the others ('payments-1', 'payments-2') run 1.0.0. Check",
  )
})

it.each<[string, Provider[]]>([
  ['another instance of the failing version works', [OLD, { version: '1.1.0' }, BROKEN_NEW]],
  ['every instance fails', [BROKEN_OLD, BROKEN_NEW]],
  ['the only call of the other version has failed too', [{ ...BROKEN_OLD, calls: 1 }, BROKEN_NEW]],
  ['a paused instance of the other version has failed too', [OLD, { ...BROKEN_OLD, later: 'paused' }, BROKEN_NEW]],
  ['the version of a failing instance is unknown', [OLD, { ...BROKEN_OLD, later: 'withdrawn' }, BROKEN_NEW]],
  ['the other instance sends no report', [{ ...OLD, later: 'sends no report' }, BROKEN_NEW]],
])('a failure names no version if %s', async (_, providers) => {
  expect(await failureOf(providers)).not.toContain('1.1.0')
})
