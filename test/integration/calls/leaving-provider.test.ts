/**
 * A provider leaves as soon as it is idle. Its `drain` is longer than the test timeout, so waiting for it would fail
 * the test.
 */
import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const DRAIN = { drain: 120_000 }
const nodes = new TestNodes()
afterEach(() => nodes.close())

const keys = [Buffer.alloc(32, 7).toString('base64')]
const authority = new CertificateAuthority()
const protections: Record<string, (name: string) => NodeOptions> = {
  'no protection': () => ({}),
  keys: () => ({ keys }),
  certificates: (name) => ({ keys, rpc: { tls: { ...authority.issue({ names: [name] }), ca: authority.ca } } }),
}

it.each(Object.keys(protections))('a node with %s leaves as soon as no calls are running', async (how) => {
  const start = (name: string) => nodes.start(name, protections[how]?.(name))
  const [provider, caller] = [await start('provider'), await start('caller')]
  await provider.provide('numbers', {
    one: () => 1,
    many: () => 'x'.repeat(3_000_000),
    async *count() {
      for (let n = 0; ; n++) yield n
    },
  })
  await caller.waitForServices(['numbers'])
  expect(await caller.callCb('numbers', 'one', [])).toBe(1)
  expect(await caller.callCb('numbers', 'many', [])).toHaveLength(3_000_000)
  for await (const n of caller.streamCb('numbers', 'count', [])) if (n === 5) break
  await provider.leave(DRAIN)
  await caller.leave(DRAIN)
})
