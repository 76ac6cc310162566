/** A node as a cluster member: options, joining, events, leaving and inspection, with real sockets in one process. */

import { afterEach, describe, expect, it } from 'vitest'
import { createNode, isShoalError, type Member, type MemberEvent, type RegistryEvent } from '../../../src/index.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { memberOf, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

describe('options', () => {
  const base = { cluster: 'options', bind: '127.0.0.1:0' }
  const refused: readonly [what: string, options: object, named: string, fix: RegExp][] = [
    ['no cluster', { bind: base.bind }, 'cluster', /set the cluster's name here or in SHOAL_CLUSTER/],
    ['an option that there is not', { ...base, seed: ['a:1'] }, "'seed'", /the names are cluster, name, bind/],
    [
      'an rpc option that there is not',
      { ...base, rpc: { port: 1 } },
      "'port'",
      /the names are bind, advertise, tls, codec, exposeStacks/,
    ],
    ['a connection limit of zero', { ...base, rpc: { maxOutgoingConnections: 0 } }, 'got 0', /whole number from 1/],
    ['a bind that is no address', { ...base, bind: 'no:such:bind' }, "'no:such:bind'", /host:port/],
    ['a bind that is a port alone', { ...base, bind: '7946' }, "bind '7946'", /only a port.*0\.0\.0\.0:7946/],
    ['a bind without a host', { ...base, bind: ':7946' }, "bind ':7946'", /only a port.*0\.0\.0\.0:7946/],
    ['a seed that is a port alone', { ...base, seeds: ['7946'] }, "'7946'", /only a port.*127\.0\.0\.1:7946/],
    ['an advertised port alone', { ...base, advertise: '7946' }, "'7946'", /only a port/],
    ['a health bind that is a port alone', { ...base, health: { bind: '8080' } }, "'8080'", /0\.0\.0\.0:8080/],
    [
      'a health bind without a port',
      { ...base, health: { bind: '127.0.0.1' } },
      "'127.0.0.1'",
      /no port.*port 0 picks/,
    ],
    ['an rpc bind that is no address', { ...base, rpc: { bind: 'x:y' } }, "'x:y'", /host:port/],
    ['seeds that are no array', { ...base, seeds: '10.0.0.5:7946' }, "'10.0.0.5:7946'", /array of strings such as/],
    ['a seed that is no address', { ...base, seeds: ['ftp://a:1'] }, "'ftp://a:1'", /host:port.*dns:\/\//],
    ['a seed without a usable port', { ...base, seeds: ['10.0.0.5:0'] }, "'10.0.0.5:0'", /port from 1 to 65535/],
    ['a profile that there is not', { ...base, profile: 'home' }, "'home'", /lan, wan, local/],
    ['a delegate protocol that there is not', { ...base, delegateProtocol: 'consul' }, 'consul', /'plain', 'serf'/],
    ['a reserved tag', { ...base, tags: { _x: '1' } }, "'_x'", /reserved: choose another name/],
    ['a tag that is no string', { ...base, tags: { zone: 1 } }, "'zone'", /must be a string, got 1/],
    ['a local mode that there is not', { ...base, local: 'copy' }, "'copy'", /'reference' or 'clone'/],
    ['a name that is no text', { ...base, name: 42 }, 'got 42', /leave it out/],
    ['a name without a byte', { ...base, name: '' }, "''", /1 to 255/],
    ['a name that is too long', { ...base, name: 'é'.repeat(128) }, 'got 256', /1 to 255/],
    ['a tuning beyond its rule', { ...base, tuning: { gossipNodes: 0 } }, 'gossipNodes is 0', /at least 1/],
    ['a tuning that there is not', { ...base, tuning: { speed: 9 } }, "'speed'", /the names are .*probeIntervalMs/],
    ['a tuning that is none', { ...base, tuning: 4 }, 'options of tuning', /got 4; the names are .*probeIntervalMs/],
    ['a bind that is no text', { cluster: 'x', bind: 7946 }, 'bind', /must be a string, got 7946/],
    ['a requireSeed that is no flag', { ...base, requireSeed: 'false' }, 'requireSeed', /true or false, got 'false'/],
    ['tags that are nothing', { ...base, tags: null }, 'tags', /object of strings, got null/],
    ['options that are none', 'lan' as never, "got 'lan'", /the names are cluster, name, bind/],
    ['options that are nothing', null as never, 'got null', /the names are cluster, name, bind/],
    [
      'rpc options that are none',
      { ...base, rpc: null },
      'got null',
      /the names are bind, advertise, tls, codec, exposeStacks/,
    ],
    ['a health endpoint that is only wished for', { ...base, health: true }, 'got true', /the names are bind/],
    ['a cluster that is too long', { ...base, cluster: 'é'.repeat(128) }, 'got 256', /at most 255.*shorter/],
    ['a name with half a character', { ...base, name: 'a\ud800' }, '"a\\ud800"', /UTF-8 cannot encode/],
    ['an advertised wildcard', { ...base, advertise: '0.0.0.0' }, "'0.0.0.0'", /not an address that others can reach/],
  ]

  it.each(refused)(
    '%s is rejected with an INVALID_OPTION that names the value and the fix',
    async (_what, options, named, fix) => {
      const error = await rejection(createNode(options as never))
      expect(isShoalError(error, 'INVALID_OPTION'), String(error)).toBe(true)
      expect((error as Error).message).toContain(named)
      expect((error as Error).message).toMatch(fix)
    },
  )

  it('an empty SHOAL_CLUSTER is rejected as an unset variable, but an empty cluster option means no label', async () => {
    process.env['SHOAL_CLUSTER'] = ''
    try {
      const error = await rejection(createNode({ bind: '127.0.0.1:0' }))
      expect(error).toMatchObject({
        code: 'INVALID_OPTION',
        message: expect.stringContaining('SHOAL_CLUSTER is empty'),
      })
      const unlabelled = await createNode({ cluster: '', bind: '127.0.0.1:0' })
      expect(unlabelled.cluster).toBe('')
      await unlabelled.close()
    } finally {
      delete process.env['SHOAL_CLUSTER']
    }
  })

  it('a node without a name gets a unique generated name', async () => {
    const a = await createNode({ cluster: nodes.cluster, bind: '127.0.0.1:0' })
    const b = await createNode({ cluster: nodes.cluster, bind: '127.0.0.1:0' })
    expect(a.name).not.toBe(b.name)
    await Promise.all([a.close(), b.close()])
  })

  it('nodes with different cluster names cannot join each other', async () => {
    const here = await nodes.start('here')
    const there = await nodes.start('there', { cluster: `${nodes.cluster}-other` })
    const [result] = await there.join([here.address])
    expect(result?.error).toContain("another 'cluster'")
    expect(here.members()).toHaveLength(1)
    expect(there.members()).toHaveLength(1)
  })
})

describe('joining', () => {
  it('createNode resolves even if no seed answers, and the node joins once a seed is up', async () => {
    const first = await nodes.start('first')
    const { address } = first
    await first.close()
    const waiting = await nodes.start('waiting', { seeds: [address] })
    expect(waiting.members().map(({ name }) => name)).toEqual(['waiting'])
    await nodes.start('seed', { seeds: [], bind: address })
    await until('the seed is joined', () => stateOf(waiting, 'seed') === 'alive')
  })

  it('with requireSeed, createNode rejects with JOIN_FAILED and lists each seed with its error', async () => {
    const seeds = [await closedPort(), await closedPort()]
    const error = await rejection(nodes.start('alone', { seeds, requireSeed: true }))
    expect(isShoalError(error, 'JOIN_FAILED')).toBe(true)
    for (const seed of seeds) expect((error as Error).message).toContain(seed)
    expect((error as Error).message).toMatch(/ECONNREFUSED/)
  })

  it('a late joiner sees all members and services as soon as createNode resolved', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    await a.provide('users', { get: () => 1 }, { meta: { zone: 'x' } })
    await b.provide('users', { get: () => 2 })
    await b.provide('orders', { list: () => [] })
    await a.waitForServices(['orders', 'users'], { min: 1 })
    await until('the seed knows all', () => a.getNodes('users').length === 2)
    const late = await nodes.start('late')
    expect(
      late
        .members()
        .map(({ name }) => name)
        .sort(),
    ).toEqual(['a', 'b', 'late'])
    expect(late.getNodes('users').sort()).toEqual(['a', 'b'])
    expect(late.getNodes('orders')).toEqual(['b'])
    expect(await late.callCb('orders', 'list', [])).toEqual([])
  })

  it('join returns a result for each address, and rejects an invalid address', async () => {
    const [a] = await nodes.startAll('a')
    const b = await nodes.start('b', { seeds: [] })
    const dead = await closedPort()
    const results = await b.join([a.address, dead])
    expect(results.find(({ seed }) => seed === a.address)?.error).toBeUndefined()
    expect(results.find(({ seed }) => seed === dead)?.error).toMatch(/ECONNREFUSED/)
    await until('a sees b', () => stateOf(a, 'b') === 'alive')
    expect(isShoalError(await rejection(b.join(['no address'])), 'INVALID_OPTION')).toBe(true)
  })
})

describe('members', () => {
  it('are frozen snapshots with exactly the documented fields', async () => {
    const before = Date.now()
    const a = await nodes.start('a', { tags: { zone: 'x' } })
    const b = await nodes.start('b', { tags: { zone: 'y' } })
    await until('a has measured b', () => memberOf(a, 'b')?.rtt !== undefined)
    for (const member of a.members()) {
      expect(Object.keys(member).sort()).toEqual(
        [
          'address',
          'incarnation',
          'meta',
          'name',
          'rpcAddress',
          'rtt',
          'since',
          'state',
          'tags',
          'udpReachable',
        ].sort(),
      )
      expect(Object.isFrozen(member)).toBe(true)
      expect(Object.isFrozen(member.tags)).toBe(true)
      expect(member.meta).toBeInstanceOf(Uint8Array)
    }
    const shown = memberOf(a, 'b') as Member
    expect(shown).toMatchObject({ address: b.address, rpcAddress: b.rpcAddress, state: 'alive', name: 'b' })
    expect(shown.tags).toMatchObject({ zone: 'y', _rpc: b.rpcAddress })
    expect(shown.tags['_b']).toBe(b.inspect().bootId)
    expect(shown.incarnation).toBeGreaterThan(1_600_000_000)
    // `since` is a Unix time. The margin allows for its conversion from the monotonic clock.
    expect(shown.since).toBeGreaterThan(before - 60_000)
    expect(shown.since).toBeLessThan(Date.now() + 60_000)
    expect(shown.rtt).toBeGreaterThan(0)
    expect(memberOf(a, 'a')?.rpcAddress).toBe(a.rpcAddress)
  })

  it('see a node that leaves as left, and remove its services', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    await c.provide('users', { get: () => 1 })
    await Promise.all([a, b].map((node) => node.waitForServices(['users'])))
    const events: string[] = []
    a.on('member', ({ type, member }) => events.push(`${type} ${member.name}`))
    a.on('service', ({ type, instance }) => events.push(`${type} ${instance.service}`))
    await c.leave()
    for (const node of [a, b]) {
      await until('c has left', () => stateOf(node, 'c') === 'left')
      expect(node.getNodes('users')).toEqual([])
    }
    expect(events.filter((event) => !/^(suspect|alive) /.test(event))).toEqual(['down users', 'leave c'])
    expect(await c.callCb('users', 'get', [], { nodes: ['c'] }).catch((error) => error.code)).toBe('DRAINING')
    await c.close()
    expect(stateOf(a, 'c')).toBe('left')
  })

  it('can call leave and close repeatedly, and reject later operations with CLOSED', async () => {
    const [a] = await nodes.startAll('a')
    expect(a.leave()).toBe(a.leave())
    await a.leave()
    expect(a.close()).toBe(a.close())
    await a.close()
    const late = [() => a.provide('x', { y: () => 1 }), () => a.join(['127.0.0.1:1']), () => a.waitForServices(['x'])]
    for (const use of late) expect(isShoalError(await rejection(use()), 'CLOSED')).toBe(true)
    expect(() => a.expose('x', { y: () => 1 })).toThrow(/closed/)
    expect(isShoalError(await rejection(a.callCb('x', 'y', [])))).toBe(true)
    expect(a.members().map(({ name }) => name)).toEqual(['a'])
  })
})

describe('events', () => {
  it('report changes of members and services until off() is called', async () => {
    const a = await nodes.start('a')
    const members: MemberEvent[] = []
    const services: RegistryEvent[] = []
    const onMember = (event: MemberEvent) => members.push(event)
    a.on('member', onMember).on('service', (event) => services.push(event))
    const b = await nodes.start('b')
    await until('b joined', () => members.some(({ type, member }) => type === 'join' && member.name === 'b'))
    const registration = await b.provide('users', { get: () => 1 })
    await until('users up', () => services.length === 1)
    registration.setMeta({ load: 3 })
    await until('users updated', () => services.length === 2)
    await registration.stop()
    await until('users down', () => services.length === 3)
    expect(services.map(({ type, instance }) => [type, instance.node])).toEqual([
      ['up', 'b'],
      ['update', 'b'],
      ['down', 'b'],
    ])
    expect(services[1]?.instance.meta).toEqual({ load: 3 })
    a.off('member', onMember)
    const before = members.length
    await b.leave()
    await until('b left', () => stateOf(a, 'b') === 'left')
    expect(members).toHaveLength(before)
  })
})

it('inspect returns a JSON snapshot of members, services, queues and drops', async () => {
  const [a, b] = await nodes.startAll('a', 'b')
  await b.provide('users', { get: () => 1 }, { meta: { zone: 'x' } })
  await a.waitForServices(['users'])
  await a.callCb('users', 'get', [])
  const inspection = a.inspect()
  const copy = JSON.parse(JSON.stringify(inspection))
  expect(copy).toMatchObject({ name: 'a', cluster: nodes.cluster, address: a.address, rpcAddress: a.rpcAddress })
  expect(copy.members.map(({ name }: Member) => name).sort()).toEqual(['a', 'b'])
  expect(copy.services.users[0]).toMatchObject({ node: 'b', status: 'running', meta: { zone: 'x' } })
  expect(copy.membership).toMatchObject({
    healthScore: expect.any(Number),
    live: 2,
    drops: {},
    lagMs: expect.any(Number),
  })
  expect(copy.registry).toMatchObject({ node: 'a', services: { users: 1 }, nodes: 2 })
  expect(copy.rpc.peers).toMatchObject({ connections: 1, inFlight: 0 })
  expect(b.inspect().rpc.handlers.served).toBe(1)
})

/** Returns a loopback address on which nothing listens. */
async function closedPort(): Promise<string> {
  return `127.0.0.1:${await freePort()}`
}
