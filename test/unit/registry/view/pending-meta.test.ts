/** Calls with a `where` filter while the large `meta` of an instance has not arrived. Runs in virtual time. */
import { expect, it, onTestFinished } from 'vitest'
import { defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

type WithMeta = { readonly meta: Readonly<Record<string, unknown>> }

const Search = defineService('search', { version: '1.0.0' }, { find: method<[], string>() })
const isStable = ({ meta }: WithMeta): boolean => !('canary' in meta)
const hasTenant =
  (name: string) =>
  ({ meta }: WithMeta): boolean =>
    (meta['tenants'] as string[]).includes(name)

/** Returns at the moment when the caller has discovered the canary, but not its `meta`. */
async function discoverCanary({ hasStableCrashed = false, weight = 1 } = {}) {
  const net = createTestNetwork({ seed: 1, latencyMs: 5 })
  onTestFinished(() => net.close())
  const stable = await net.node({ name: 'stable' })
  const canary = await net.node({ name: 'canary' })
  const caller = await net.node()
  await stable.provide(Search, { find: () => 'stable' }, { meta: { tenants: ['a'] } })
  await net.advance(3_000)
  const meta = { canary: true, tenants: ['b'], notes: 'x'.repeat(1_000) }
  await canary.provide(Search, { find: () => 'canary' }, { meta, weight })
  const isPending = (): boolean => caller.getInstances('search').some(({ metaPending }) => metaPending)
  for (let ms = 0; ms < 2_000 && !isPending(); ms++) await net.advance(1)
  expect(isPending()).toBe(true)
  if (hasStableCrashed) net.crash('stable')
  return { net, caller, search: caller.stub(Search) }
}

it.each([{}, { policy: 'round-robin' }, { policy: 'random' }] as const)(
  'an instance that passes by its empty meta gets no call while another passes, with %o',
  async (options) => {
    const { net, search } = await discoverCanary()
    const calls = Array.from({ length: 20 }, () => search.$with({ ...options, where: isStable }).find())
    expect(await net.run(Promise.all(calls))).not.toContain('canary')
  },
)

it('an instance that passes by its empty meta is called without a retry if no other passes', async () => {
  const { net, search } = await discoverCanary()
  const where = ({ meta }: WithMeta): boolean => String(meta['tenants']) !== 'a'
  expect(await net.run(search.$with({ where, retries: 0 }).find())).toBe('canary')
})

it('a call fails over to an instance that passes by its empty meta', async () => {
  const { net, search } = await discoverCanary({ hasStableCrashed: true })
  expect(await net.run(search.$with({ where: ({ meta }) => !meta['old'], retries: 0 }).find())).toBe('canary')
})

it('a filter that throws on the empty meta skips the instance until the meta arrives', async () => {
  const { net, search } = await discoverCanary()
  const startedAt = net.now()
  const calls = ['a', 'b'].map((name) => search.$with({ where: hasTenant(name), retryDelay: 5_000 }).find())
  expect(await net.run(Promise.all(calls))).toEqual(['stable', 'canary'])
  expect(net.now() - startedAt).toBeLessThan(1_000)
})

it('a filter that throws on the empty meta of an instance with weight 0 gives NO_INSTANCES', async () => {
  const { net, search } = await discoverCanary({ weight: 0 })
  const call = search.$with({ where: hasTenant('b'), retries: 0 }).find()
  await expect(net.run(call)).rejects.toMatchObject({ code: 'NO_INSTANCES' })
})

it('a filter that throws without reading meta fails the call', async () => {
  const { net, search } = await discoverCanary()
  const call = search.$with({ where: ({ node }) => node === 'stable' || JSON.parse(node) }).find()
  await expect(net.run(call)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

it('a call to all instances does not silently skip an instance with an empty meta', async () => {
  const { net, caller } = await discoverCanary()
  const call = caller.stub(Search, { all: true, where: hasTenant('a') }).find()
  await expect(net.run(call)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

it('a key stays with its instance while the meta of that instance is fetched', async () => {
  const { net, search } = await discoverCanary()
  const callEachKey = (): Promise<string[]> =>
    net.run(Promise.all([...'abcdefgh'].map((key) => search.$with({ key, where: ({ meta }) => !meta['old'] }).find())))
  const whilePending = await callEachKey()
  await net.advance(3_000)
  expect(whilePending).toContain('canary')
  expect(await callEachKey()).toEqual(whilePending)
})

it('a call with a key waits for the meta of its instance, and skips the instance if the filter rejects it', async () => {
  const { net, search } = await discoverCanary()
  const startedAt = net.now()
  const calls = [...'abcdefgh'].map((key) => search.$with({ key, where: isStable, retryDelay: 5_000 }).find())
  expect(new Set(await net.run(Promise.all(calls)))).toEqual(new Set(['stable']))
  expect(net.now() - startedAt).toBeLessThan(1_000)
})

it('without retries, only the keys of the instance whose meta is missing fail', async () => {
  const { net, search } = await discoverCanary()
  const calls = [...'abcdefgh'].map((key) => search.$with({ key, where: isStable, retries: 0 }).find().catch(String))
  const outcomes = [...new Set(await net.run(Promise.all(calls)))].sort()
  expect(outcomes).toEqual([expect.stringMatching(/large meta.*has not arrived yet/), 'stable'])
})

it('a filter that throws on the complete meta of an instance with weight 0 fails the call', async () => {
  const { net, search } = await discoverCanary({ weight: 0 })
  await net.advance(3_000)
  const call = search.$with({ where: ({ meta, node }) => 'canary' in meta && JSON.parse(node) }).find()
  await expect(net.run(call)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})
