/** `doctor` gives only the advice that its measurements support. Virtual time. */
import { expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { reportOf } from '../../../../src/cli/doctor/snapshot.ts'
import { defineService, method } from '../../../../src/index.ts'
import type { NodeReport } from '../../../../src/node/diagnostics/report.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { probe } from '../../../sim/diagnostics/incident-tools.ts'
import { provider, runAllChecks, runChecks } from '../../../support/cli/doctor-simulation.ts'

const ignore = (): void => {}
const Users = defineService('users', { version: '1.0.0' }, { get: method({ maxInFlight: 1 }), archive: method() })

/** Overloads `get` from a member, while another member calls `archive`, which is slow by design. */
async function overloadFinding(getMs: number, changes: Partial<NodeReport>): Promise<string | undefined> {
  await using net = createTestNetwork()
  const users = await net.node({ name: 'users-1' })
  const [web, cron] = [await net.node({ name: 'web' }), await net.node({ name: 'cron' })]
  await users.provide(Users, { get: () => net.sleep(getMs), archive: () => net.sleep(900) })
  await net.settled()
  const sendCalls = async (): Promise<void> => {
    for (let step = 0; step < 120; step++) {
      web.stub(Users, { timeout: 2_000 }).get().catch(ignore)
      if (step % 20 === 0) cron.stub(Users).archive().catch(ignore)
      await net.sleep(50)
    }
  }
  const [probed] = await net.run(Promise.all([net.sleep(3_000).then(() => probe(net, cron, users)), sendCalls()]))
  const report = { ...reportOf(probed)!, ...changes }
  const findings = diagnose([{ ...probed, report }], 'test', users.getInstances('users'))
  return findings.find(({ text }) => text.includes('with OVERLOADED'))?.text
}

it('shows the measurements of an overload instead of blaming an old lag, a member or another method', async () => {
  const text = await overloadFinding(100, { loopBusy: 0.12, lags: 1 })
  expect(text).toMatch(/Measured: 'web' makes 9\d % of the calls; 'cron'/)
  expect(text).not.toMatch(/archive|more instances/)
})

it('explains an overload with the verdict of the service map', async () => {
  expect(await overloadFinding(600, {})).toMatch(/^the probable cause is 'users.get'/)
})

it('advises checking the port if calls time out without a connection', async () => {
  await using net = createTestNetwork()
  const [users, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
  await net.node({ name: 'relay' })
  await net.settled()
  net.cut(web, users)
  for (let call = 0; call < 8; call++) await net.run(web.callCb('users', 'get', [], { timeout: 500 }).catch(ignore))
  expect(await runChecks(net, web, users)).toContainEqual(
    expect.stringMatching(/DEADLINE_EXCEEDED.*no connection to users-1.*its RPC port is open/),
  )
})

it('advises a stream of small chunks if calls fail with TOO_LARGE', async () => {
  await using net = createTestNetwork()
  const [users, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
  await net.settled()
  const file = new Uint8Array(17 * 2 ** 20)
  for (let call = 0; call < 8; call++) await net.run(web.callCb('users', 'get', [file]).catch(ignore))
  expect(await runChecks(net, web, users)).toContainEqual(
    expect.stringMatching(/TOO_LARGE.*Send less data per call, or use a stream of small chunks/),
  )
})

it('repeats JOIN_FAILED only for a node that is still alone', async () => {
  await using net = createTestNetwork()
  const seed = await net.node({ name: 'seed' })
  net.crash(seed)
  const web = await net.node({ name: 'web', seeds: [seed] })
  const lost = await net.node({ name: 'lost', cluster: 'tets', seeds: [seed] })
  for (const node of [web, lost]) node.on('fault', ignore)
  const notes = async () => (await runAllChecks(net, web, lost)).join().match(/note faults: [^:]* JOIN_FAILED/g)
  await net.advance(45_000)
  expect(await notes()).toEqual([expect.stringMatching(/'web', 'lost'|'lost', 'web'/)])
  await net.node({ name: 'api', seeds: [web] })
  await net.until(() => web.members().length === 2)
  expect(await notes()).toEqual(["note faults: 'lost' reported JOIN_FAILED"])
})
