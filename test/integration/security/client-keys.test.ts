/** A client keeps its own copy of the cluster keys. */
import { expect, onTestFinished, test } from 'vitest'
import { createClient, createNode } from '../../../src/index.ts'

test('a client discovers a new service after the program has wiped its key buffer', async () => {
  const key = Buffer.alloc(32, 7)
  const node = await createNode({ cluster: 'wiped-key', bind: '127.0.0.1:0', keys: [key] })
  onTestFinished(() => node.close())
  const client = await createClient({ cluster: 'wiped-key', seeds: [node.address], keys: [key] })
  onTestFinished(() => client.close())
  key.fill(0)
  await node.provide('users', { count: () => 7 })
  expect(await client.stub<{ count(): number }>('users').count()).toBe(7)
})
