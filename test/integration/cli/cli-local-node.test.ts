/** Tests `drain --local` and `resume --local`. test/process/deploys/deploy.test.ts covers `--pid` with separate processes. */
import { afterEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { refusingAddress } from '../../support/cli/run-cli.ts'

const cluster = new CliCluster()
const failed = (code: number, text: string) => ({ code, err: expect.stringContaining(text) })
const drained = (): string[] => cluster.nodes.filter((node) => node.health().drained).map(({ name }) => name)
const portOf = ({ address }: ShoalNode): number => Number(address.split(':')[1])

afterEach(() => cluster.close())

it('drains and resumes the only node on this machine, or one of its services', async () => {
  const api = await cluster.start('api')
  await api.provide('users', { get: () => 1 })
  await api.provide('orders', { get: () => 1 })
  expect((await cluster.shoal('drain --local users')).code).toBe(0)
  expect([api.getNodes('users'), api.getNodes('orders')]).toEqual([[], ['api']])
  const { out } = await cluster.shoal('drain --local --all --json')
  expect(JSON.parse(out)).toMatchObject({ node: 'api', drained: true, background: 'drained' })
  expect([(await cluster.shoal('resume --local')).code, drained()]).toEqual([0, []])
  expect((await cluster.shoal(['__complete', 'drain', '--local', 'us'])).out).toBe('users')
})

it('refuses to choose among several nodes, unless SHOAL_NAME or SHOAL_BIND identifies one', async () => {
  await cluster.start('a')
  await cluster.start('b')
  const c = await cluster.start('c')
  expect(await cluster.shoal('drain --local')).toMatchObject(failed(1, '3 nodes run on this machine: a, b, c'))
  expect(await cluster.shoal('drain --local', { SHOAL_BIND: '127.0.0.1:0' })).toMatchObject(failed(1, 'choose one'))
  expect(drained()).toEqual([])
  await cluster.shoal('drain --local', { SHOAL_NAME: 'b' })
  expect(drained()).toEqual(['b'])
  // The node is contacted at its own port, so the seeds are not needed.
  await cluster.shoal('drain --local', { SHOAL_BIND: `0.0.0.0:${portOf(c)}`, SHOAL_SEEDS: await refusingAddress() })
  expect(drained()).toEqual(['b', 'c'])
})

it('does not drain a neighbour if the node that the environment describes is gone', async () => {
  await cluster.start('neighbour')
  const own = await refusingAddress()
  const noMatch = failed(1, 'these nodes run here: neighbour at 127.0.0.1:')
  expect(await cluster.shoal('drain --local', { SHOAL_NAME: 'gone' })).toMatchObject(noMatch)
  expect(await cluster.shoal(`drain --local --pid ${process.pid + 1}`)).toMatchObject(noMatch)
  expect(await cluster.shoal('drain --local', { SHOAL_BIND: own.replace('127.0.0.1', '0.0.0.0') })).toMatchObject(
    noMatch,
  )
  expect(await cluster.shoal('drain --local', { SHOAL_BIND: own })).toMatchObject(failed(3, own))
  expect(drained()).toEqual([])
})

it('finds a node that advertises another address at its SHOAL_BIND, as behind NAT', async () => {
  const former = await cluster.start('former')
  const bind = former.address
  await cluster.crash(former)
  await cluster.start('api', { bind, advertise: await refusingAddress() })
  expect([(await cluster.shoal('drain --local', { SHOAL_BIND: bind })).code, drained()]).toEqual([0, ['api']])
})

it('explains why it cannot read the process ID of a node', async () => {
  await cluster.start('api', { authorize: () => 'closed' })
  const outcome = await cluster.shoal(`drain --local --pid ${process.pid}`)
  expect(outcome).toMatchObject(failed(1, "cannot read the process ID of 'api': UNAUTHORIZED"))
})

it.each([
  ['drain', 'name a node, or pass --local'],
  ['resume --local api users', "remove either --local or 'api'"],
  ['drain api --pid 7', 'add --local'],
  ['drain --local --pid $MAINPID', "got '$MAINPID'"],
  ['drain --local --pid', 'value is missing'],
  ['drain --local --all users', '--all drains the whole node'],
])('%s is a usage error', async (line, message) => {
  expect(await cluster.shoal(line, { SHOAL_SEEDS: await refusingAddress() })).toMatchObject(failed(2, message))
})
