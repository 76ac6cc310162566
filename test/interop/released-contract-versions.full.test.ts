/** A contract with `versions: 'major'` in clusters with released versions, on real sockets. */
import { expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'

for (const release of WIRE_RELEASES) {
  it.skipIf(!isInHistory(release))(
    `a newer contract with versions: 'major' shares keys and broadcasts with release ${release}`,
    async () => {
      const shoal = await importRelease(release)
      const Old = shoal.defineService('cache', { version: '1.0.0' }, { get: shoal.method<[], string>() })
      const New = current.defineService(
        'cache',
        { version: '1.1.0', versions: 'major' },
        { get: current.method<[], string>() },
      )
      const options = { bind: '127.0.0.1:0', cluster: 'mixed' }
      const old = await shoal.createNode({ ...options, name: 'old', seeds: [] })
      onTestFinished(() => old.close())
      const node = await current.createNode({ ...options, name: 'new', seeds: [old.address] })
      onTestFinished(() => node.close())
      await old.provide(Old, { get: () => 'old' })
      await node.provide(New, { get: () => 'new' })
      for (const each of [old, node]) await each.waitForServices(['cache'], { min: 2 })

      const keys = Array.from({ length: 20 }, (_, index) => `user:${index}`)
      const expected = await Promise.all(keys.map((key) => old.callCb(Old, 'get', [], { key })))
      expect(new Set(expected)).toEqual(new Set(['old', 'new']))
      expect(await Promise.all(keys.map((key) => node.callCb(New, 'get', [], { key })))).toEqual(expected)
      expect(await node.stub(New, { all: true }).get()).toMatchObject([{ value: 'new' }, { value: 'old' }])
    },
  )
}
