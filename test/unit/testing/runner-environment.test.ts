/** The environment of a test runner: its variables, and Jest's own global `Error` class. */
import { join } from 'node:path'
import { runInNewContext } from 'node:vm'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { SnapshotFile } from '../../../src/membership/seeds/snapshot-file.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => {
  vi.unstubAllEnvs()
  return net.close()
})

test('a test client reaches a test node that has read SHOAL_ZONE', async () => {
  vi.stubEnv('SHOAL_ZONE', 'east')
  await (await net.node()).provide('users', { count: () => 7 })
  const client = await net.client({ zone: 'east' })
  expect(await net.run(client.stub<{ count(): number }>('users', { zone: 'only' }).count())).toBe(7)
})

test('test nodes and clients ignore SHOAL_KEYS', async () => {
  vi.stubEnv('SHOAL_KEYS', Buffer.alloc(32, 7).toString('base64'))
  const node = await net.node()
  await node.provide('users', { count: () => 7 })
  expect(node.keyring.list()).toEqual([])
  expect(await net.run((await net.client()).stub<{ count(): number }>('users').count())).toBe(7)
})

test('node.report accepts an error from another realm', async () => {
  const node = await net.node()
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  const error: Error = runInNewContext("new Error('disk full')")
  node.report(error)
  await net.until(() => faults.includes(error))
})

test('a new snapshot file opens if the errors of node:fs come from another realm', async () => {
  const folder = temporaryFolder()
  vi.stubGlobal('Error', runInNewContext('Error'))
  const file = await SnapshotFile.open(join(folder, 'members.json')).finally(() => vi.unstubAllGlobals())
  expect(file.problem).toBeUndefined()
})
