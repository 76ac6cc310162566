/** The released nodes of these tests run the packages that their release pins, which can differ from those of today. */
import { existsSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { dependenciesOf } from '../../harness/releases.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'

function installedVersion(name: string): string | undefined {
  const file = new URL(`../../node_modules/${name}/package.json`, import.meta.url)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')).version : undefined
}

for (const release of WIRE_RELEASES)
  it.skipIf(!isInHistory(release))(`every package that ${release} pins is installed in that version`, async () => {
    const pinned = Object.entries(await dependenciesOf(release)).filter(([, version]) => /^\d/.test(version))
    for (const [name, version] of pinned) {
      const alias = `${basename(name)}-${version}`
      const remedy = `add "${alias}": "npm:${name}@${version}" to devDependencies`
      expect([name, alias].map(installedVersion), remedy).toContain(version)
    }
  })

it.skipIf(!isInHistory('2.0.0'))('nodes of 2.0.0 keep a lone surrogate, as their @msgpack/msgpack does', async () => {
  const { createNode } = await importRelease('2.0.0')
  const options = { cluster: 'pinned', bind: '127.0.0.1:0', rpc: { codec: 'msgpack' } } as const
  const provider = await createNode(options)
  onTestFinished(() => provider.close())
  const caller = await createNode({ ...options, seeds: [provider.address] })
  onTestFinished(() => caller.close())
  await provider.provide('texts', { echo: (text: string) => text })
  await caller.waitForServices(['texts'])
  expect(await caller.callCb('texts', 'echo', ['cut \ud83d'])).toBe('cut \ud83d')
})
