/** `shoal doctor` in clusters with released versions, whose reports lack the optional fields. */
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../src/index.js'
import { doctorFindings } from '../support/cli/run-doctor.js'
import { importRelease, isInHistory, RELEASES } from '../support/package/released-versions.js'

for (const { name: release } of RELEASES) {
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
