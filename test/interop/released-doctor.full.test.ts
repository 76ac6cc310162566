/** `shoal doctor` in clusters with released versions, whose reports lack the optional fields. */
import { once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { tryParseReport } from '../../src/cli/doctor/responses.js'
import { createNode } from '../../src/index.js'
import { NODE_MODULE } from '../../src/node/diagnostics/stats-service.js'
import { doctorFindings } from '../support/cli/run-doctor.js'
import { importRelease, importReleasedResponses, isInHistory, RELEASES } from '../support/package/released-versions.js'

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

it.skipIf(!isInHistory('1.4.0'))('names a full method whose caller runs 1.4.0', { timeout: 90_000 }, async () => {
  const options = { cluster: 'shop', bind: '127.0.0.1:0' }
  const worker = await createNode({ ...options, name: 'worker', seeds: [] })
  onTestFinished(() => worker.close())
  const old = await (await importRelease('1.4.0')).createNode({ ...options, name: 'old', seeds: [worker.address] })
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

it.skipIf(!isInHistory('1.5.0'))(
  'this CLI and that of 1.5.0 read the keyed calls in the reports of both versions',
  async () => {
    const parsers = [tryParseReport, (await importReleasedResponses('1.5.0')).tryParseReport]
    const counts: unknown[] = []
    for (const create of [createNode, (await importRelease('1.5.0')).createNode]) {
      const node = await create({ cluster: 'shop', bind: '127.0.0.1:0', seeds: [] })
      onTestFinished(() => node.close())
      await node.provide('rooms', {
        edit: () => setImmediate().then(() => node.callCb(NODE_MODULE, 'report', [], { nodes: [node.name] })),
      })
      const report = await node.callCb('rooms', 'edit', [], { key: 'lobby' })
      for (const parse of parsers) {
        const rows = parse(report)?.unfinished
        expect(rows).toMatchObject([{ name: 'rooms', method: 'edit', running: 1 }])
        counts.push(rows?.[0]?.busiestKeyCalls)
      }
    }
    expect(counts).toEqual([1, undefined, null, undefined])
  },
)
