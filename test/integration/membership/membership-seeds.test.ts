/** Joining through seeds on real sockets. Names are resolved by a fake resolver, or by a DNS server on loopback. */
import { getServers, setServers } from 'node:dns/promises'
import files from 'node:fs/promises'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { createNode } from '../../../src/index.ts'
import type { MembershipOptions } from '../../../src/membership/index.ts'
import { MembershipCluster, type WatchedMembership } from '../../support/membership/membership-node.ts'
import { NameServer, RESPONSE_CODES } from '../../support/network/name-server.ts'
import { TestResolver } from '../../support/network/test-resolver.ts'
import { until } from '../../support/until.ts'

const clusters: MembershipCluster[] = []
function newCluster(): MembershipCluster {
  const cluster = new MembershipCluster()
  clusters.push(cluster)
  return cluster
}

afterEach(async () => {
  await Promise.all(clusters.splice(0).map((cluster) => cluster.closeAll()))
})

function portOf({ membership }: WatchedMembership): number {
  return Number(membership.address.split(':').at(-1))
}

/**
 * Starts a TCP proxy to a loopback port. If `shouldForward` returns false, the connection stays open but is not
 * forwarded.
 */
async function relayTo(
  target: number,
  shouldForward: () => boolean = () => true,
): Promise<{ port: number; close: () => Promise<void> }> {
  const held = new Set<Socket>()
  const relay = createServer((socket) => {
    held.add(socket)
    socket.on('error', () => socket.destroy())
    if (!shouldForward()) return
    const through = connect(target, '127.0.0.1')
    through.on('error', () => through.destroy())
    socket.pipe(through).pipe(socket)
  })
  await new Promise<void>((resolve) => relay.listen(0, '127.0.0.1', () => resolve()))
  const close = async (): Promise<void> => {
    for (const socket of held) socket.destroy()
    await new Promise((resolve) => relay.close(resolve))
  }
  return { port: (relay.address() as AddressInfo).port, close }
}

/** Checks that a node with these options joins the node `a`. */
async function joins(form: (port: number) => Partial<MembershipOptions>): Promise<void> {
  const cluster = newCluster()
  const a = await cluster.start('a')
  const b = await cluster.start('b', form(portOf(a)))
  const results = await b.membership.joinSeeds()
  expect(results.map(({ error }) => error)).toContain(undefined)
  await b.untilState('a', 'alive')
}

describe('a node joins through a seed given as', () => {
  const local = (): TestResolver => new TestResolver().host('pods', '127.0.0.1')

  it('dns://name:port', () => joins((port) => ({ resolver: local(), seeds: [`dns://pods:${port}`] })))

  it('srv://name', () =>
    joins((port) => ({
      resolver: local().srv('_gossip._udp.shop', ['pods', port]),
      seeds: ['srv://_gossip._udp.shop'],
    })))

  it('a function', () => joins((port) => ({ seeds: () => [`127.0.0.1:${port}`] })))

  it('an asynchronous function in a list', () =>
    joins((port) => ({
      seeds: ['127.0.0.1:1', () => new Promise((resolve) => setImmediate(() => resolve([`127.0.0.1:${port}`])))],
    })))

  it('a v4-mapped address', () => joins((port) => ({ seeds: [`[::ffff:127.0.0.1]:${port}`] })))
})

it('a node retries a seed at its new address after the DNS record changes', async () => {
  const cluster = newCluster()
  const [a, gone] = [await cluster.start('a'), await cluster.start('gone')]
  const resolver = new TestResolver().srv('shop', ['here', portOf(gone)]).host('here', '127.0.0.1')
  await gone.membership.close()
  const b = await cluster.start('b', { resolver, seeds: ['srv://shop'] })
  const [failed] = await b.membership.joinSeeds()
  expect(failed?.error).toContain('ECONNREFUSED')
  resolver.srv('shop', ['here', portOf(a)])
  await b.untilState('a', 'alive')
})

it('a node joins its live seed although other seeds hang, throw or list thousands of dead addresses', async () => {
  const cluster = newCluster()
  const a = await cluster.start('a')
  const seeds = [
    () => new Promise<string[]>(() => {}),
    () => {
      throw new Error('no token')
    },
    () => Array.from({ length: 4_000 }, (_, i) => `127.9.${i >> 8}.${i & 255}:9`),
    'dns://hanging:1',
    a.membership.address,
  ]
  const b = await cluster.start('b', { seeds, resolver: new TestResolver().hang('hanging') })
  const results = await b.membership.joinSeeds('first')
  expect(results.some(({ error }) => error === undefined)).toBe(true)
})

it('a node that has only itself as seed, in any notation, contacts nobody', async () => {
  const cluster = newCluster()
  const probe = await cluster.start('probe')
  const port = portOf(probe)
  await probe.membership.close()
  const resolver = new TestResolver().host('me', '127.0.0.1').srv('shop', ['me', port])
  const seeds = [
    `127.0.0.1:${port}`,
    `0.0.0.0:${port}`,
    `[::ffff:127.0.0.1]:${port}`,
    `me:${port}`,
    `dns://me:${port}`,
    'srv://shop',
    () => [`127.0.0.1:${port}`],
  ]
  const alone = await cluster.start('alone', { bind: `127.0.0.1:${port}`, seeds, resolver })
  expect(await alone.membership.joinSeeds()).toEqual([])
})

it('with requireSeed, a node whose only seed is itself fails with that reason', async () => {
  const seeds = ['127.0.0.1:7999']
  const options = { cluster: 'alone', bind: '127.0.0.1:0', advertise: '127.0.0.1:7999', seeds, requireSeed: true }
  await expect(createNode(options)).rejects.toMatchObject({
    code: 'JOIN_FAILED',
    message: expect.stringContaining('there are no seeds besides this node'),
  })
})

it('SHOAL_SEEDS accepts a comma-separated list of seeds in any notation', async () => {
  const a = await createNode({ cluster: 'env', bind: '127.0.0.1:0' })
  process.env['SHOAL_SEEDS'] = ` 127.0.0.1:1, dns://${a.address} `
  try {
    const b = await createNode({ cluster: 'env', bind: '127.0.0.1:0', requireSeed: true })
    expect(b.members()).toHaveLength(2)
    await b.close()
  } finally {
    delete process.env['SHOAL_SEEDS']
    await a.close()
  }
})

it('with requireSeed, a join that hangs is repeated on a second connection', async () => {
  const a = await createNode({ cluster: 'lossy', bind: '127.0.0.1:0' })
  const port = Number(a.address.split(':')[1])
  let connections = 0
  const proxy = await relayTo(port, () => ++connections > 1)
  const seeds = [`127.0.0.1:${proxy.port}`]
  const b = await createNode({ cluster: 'lossy', bind: '127.0.0.1:0', seeds, requireSeed: true })
  expect(b.members().map(({ name }) => name)).toContain(a.name)
  expect(connections).toBeGreaterThan(1)
  await Promise.all([a.close(), b.close()])
  await proxy.close()
})

it('a join through a load balancer that leads back to the node itself reports that no other node is there', async () => {
  const a = await newCluster().start('a')
  const balancer = await relayTo(portOf(a))
  expect(await a.membership.join([`127.0.0.1:${balancer.port}`])).toMatchObject([
    { error: 'answered, but no other node is alive there' },
  ])
  await balancer.close()
})

it('the default resolver asks the OS for an SRV target that the name server does not know', async () => {
  const cluster = newCluster()
  const a = await cluster.start('a')
  const server = await NameServer.start({ '_gossip._udp.shop.test': [{ port: portOf(a), target: 'localhost' }] })
  const before = getServers()
  setServers([server.address])
  try {
    const b = await cluster.start('b', { seeds: ['srv://_gossip._udp.shop.test', 'srv://_none.shop.test'] })
    const results = await b.membership.joinSeeds()
    expect(results.find(({ seed }) => seed === 'srv://_none.shop.test')?.error).toContain('ENOTFOUND')
    await b.untilState('a', 'alive')
  } finally {
    setServers(before)
    await server.close()
  }
})

it.for(['srv://', 'dnssrv+', 'dnssrvnoa+'])(
  'after dns.setServers, the targets of a %s seed are resolved by the chosen name server',
  async (prefix, { onTestFinished }) => {
    const cluster = newCluster()
    const a = await cluster.start('a')
    const server = await NameServer.start({
      'shop.service.test': [{ port: portOf(a), target: 'a.node.test' }],
      'a.node.test': ['127.0.0.1'],
    })
    const before = getServers()
    onTestFinished(async () => {
      setServers(before)
      await server.close()
    })
    setServers([server.address])
    const seed = `${prefix}shop.service.test.`
    const b = await cluster.start('b', { seeds: [seed] })
    expect(await b.membership.joinSeeds()).toEqual([{ seed, address: a.membership.address, error: undefined }])
  },
)

it.for(['REFUSED', 'SERVFAIL'] as const)(
  'an SRV lookup continues after the name server has answered a search domain with %s',
  async (code, { onTestFinished }) => {
    const cluster = newCluster()
    const a = await cluster.start('a')
    const records = [{ port: portOf(a), target: 'a.node.test' }]
    const server = await NameServer.start(
      { 'shop.service.test': records, 'short.second.test': records, 'a.node.test': ['127.0.0.1'] },
      RESPONSE_CODES[code],
    )
    const b = await cluster.start('b')
    const before = getServers()
    const readFile = vi.spyOn(files, 'readFile').mockResolvedValue('search first.test second.test\noptions ndots:5\n')
    onTestFinished(async () => {
      readFile.mockRestore()
      setServers(before)
      await server.close()
    })
    setServers([server.address])
    for (const seed of ['srv://shop.service.test', 'srv://short'])
      expect(await b.membership.join([seed])).toEqual([{ seed, address: a.membership.address, error: undefined }])
    expect(await b.membership.join(['srv://none.test'])).toMatchObject([{ error: `querySrv E${code} none.test` }])
  },
)

describe('a seed that can never be an address', () => {
  const IMPOSSIBLE = ['undefined:7946', '$SEEDS', 'gossip..svc', '127.0.0.1:9-1']
  const base = { cluster: 'impossible-seeds', bind: '127.0.0.1:0' }

  it('gets a warning beside a usable seed, and the node joins', async ({ onTestFinished }) => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    const a = await createNode({ ...base, seeds: [] })
    onTestFinished(() => a.close())
    for (const usable of [a.address, () => [a.address]]) {
      warn.mockClear()
      const b = await createNode({ ...base, seeds: [...IMPOSSIBLE, usable], requireSeed: true })
      onTestFinished(() => b.close())
      expect(b.members().map(({ name }) => name)).toContain(a.name)
      expect(warn.mock.calls).toEqual(
        IMPOSSIBLE.map((seed) => [expect.stringContaining(`seed '${seed}'`), { code: 'SHOAL_INVALID_SEED' }]),
      )
    }
  })

  it('has its error in the results of join beside a usable seed', async () => {
    const cluster = newCluster()
    const [a, b] = [await cluster.start('a'), await cluster.start('b')]
    expect(await b.membership.join(['$SEEDS', a.membership.address])).toMatchObject([
      { seed: '$SEEDS', error: expect.stringContaining('not replaced') },
      { seed: a.membership.address, error: undefined },
    ])
  })

  it('stops the start if no seed is usable', async () => {
    await expect(createNode({ ...base, seeds: IMPOSSIBLE })).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  })
})

it('a node contacts its seeds again when none of them is a live member', async () => {
  const cluster = newCluster()
  const a = await cluster.start('a')
  const { address } = a.membership
  const b = await cluster.start('b', { seeds: [address] })
  await b.membership.joinSeeds()
  await b.untilState('a', 'alive')
  await a.membership.leave(20_000)
  await a.membership.close()
  await b.untilState('a', 'left')
  const again = await cluster.start('again', { bind: address })
  await until('the seed of another name is found', () => again.view()['b'] === 'alive', { within: 20_000 })
})
