/** `shoal doctor` in clusters with released versions, both supported and unsupported. */
import { once } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../src/index.js'
import { doctorFindings } from '../support/cli/run-doctor.js'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.js'

for (const release of WIRE_RELEASES) {
  it.skipIf(!isInHistory(release))(`finds the failing service of release ${release}`, { timeout: 90_000 }, async () => {
    const options = { cluster: 'shop', bind: '127.0.0.1:0' }
    const web = await createNode({ ...options, name: 'web', seeds: [] })
    onTestFinished(() => web.close())
    const released = await (await importRelease(release)).createNode({ ...options, name: 'old', seeds: [web.address] })
    onTestFinished(() => released.close())
    await released.provide('users', { get: () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })) })
    await web.waitForServices(['users'])
    await Promise.allSettled([1, 2, 3].map(() => web.callCb('users', 'get', [])))
    const calls = (await doctorFindings(web.address)).filter(({ check }) => check === 'calls')
    expect(calls).toMatchObject([{ ok: false, text: expect.stringMatching(/3 of 3 calls of 'users' .*'old'/) }])
  })
}

it.skipIf(!isInHistory('1.8.0'))('names a full method whose caller runs 1.8.0', { timeout: 90_000 }, async () => {
  const options = { cluster: 'shop', bind: '127.0.0.1:0' }
  const worker = await createNode({ ...options, name: 'worker', seeds: [] })
  onTestFinished(() => worker.close())
  const old = await (await importRelease('1.8.0')).createNode({ ...options, name: 'old', seeds: [worker.address] })
  onTestFinished(() => old.close())
  const done = new AbortController()
  onTestFinished(() => done.abort())
  await worker.provide('builds', { run: () => once(done.signal, 'abort').then(() => 1) }, { maxInFlight: 1 })
  await old.waitForServices(['builds'])
  for (const _ of [1, 2, 3]) old.callCb('builds', 'run', [], { timeout: 90_000 }).catch(() => {})
  // The worker sees a waiting call only while the caller offers it, and not between two offers.
  const findNote = async () => (await doctorFindings(worker.address)).find(({ text }) => text.includes('no free slot'))
  await expect
    .poll(findNote, { timeout: 60_000 })
    .toMatchObject({ remark: true, text: expect.stringMatching(/^'builds.run' .* on 'worker' \(1 running/) })
})

it.for([
  ['1.7.0', 'versions', "'old' runs shoal 1.7.0, which shoal 2 does not support: upgrade to 1.8.1 first"],
  ['1.5.0', 'calls', /'old' runs shoal 1.5 or earlier, .*: upgrade it to 1.8.1 first$/],
] as const)('fails for a node of %s, and advises the upgrade', async ([release, check, text], { skip }) => {
  skip(!isInHistory(release), `release ${release} is not in the git history of this checkout`)
  const old = await (await importRelease(release)).createNode({ cluster: 'shop', bind: '127.0.0.1:0', name: 'old' })
  onTestFinished(() => old.close())
  const findings = await doctorFindings(old.address)
  // The node shares the event loop of the test, which a loaded machine can block.
  const failures = findings.filter((finding) => !finding.ok && finding.check !== 'loops')
  expect(failures).toMatchObject([{ check, text: expect.stringMatching(text) }])
  expect(findings.filter((finding) => finding.text.includes('malformed'))).toEqual([])
})
