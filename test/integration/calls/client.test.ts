/** `createClient` and `shoal call --via` against nodes on loopback. */
import dns from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { systemRuntime } from '../../../src/base/runtime.ts'
import { startClient } from '../../../src/client/create-client.ts'
import {
  type Client,
  type ClientOptions,
  createClient,
  currentCall,
  defineService,
  method,
  type NodeOptions,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { NameServer, type SrvRecord } from '../../support/network/name-server.ts'
import { gate, until } from '../../support/until.ts'

const KEYS = [Buffer.alloc(32, 1).toString('base64')]
const OTHER_KEYS = [Buffer.alloc(32, 2).toString('base64')]
const METHODS = { pay: method<[id: number], string>(), count: stream<[], number>() }
const Bank = defineService('bank', { version: '1.0.0' }, METHODS)
const NextBank = defineService('bank', { version: '2.0.0' }, METHODS)
const cluster = new CliCluster()
let paid: number[] = []

afterEach(async () => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
  await cluster.close()
  paid = []
})

async function startBank(name: string, options: NodeOptions = {}): Promise<ShoalNode> {
  cluster.keys = KEYS
  const node = await cluster.start(name, options)
  await node.provide(Bank, {
    pay(id) {
      paid.push(id)
      return name
    },
    async *count() {
      yield* [1, 2, 3]
    },
  })
  await until('all know the instance', () => cluster.nodes.every((each) => each.getNodes('bank').includes(name)))
  return node
}

async function open(options: ClientOptions): Promise<Client> {
  const client = await createClient({ cluster: 'shop', keys: KEYS, ...options })
  onTestFinished(() => client.close())
  return client
}

const portOf = (address: string): number => Number(address.split(':')[1])

/** Forwards a port to the RPC port of the first node. `forget` silently drops the traffic of the open connections. */
async function forward(): Promise<{ via: string; forget: () => void; cut: () => void }> {
  const sockets: Socket[] = []
  const server = createServer((near) => {
    const [node] = cluster.nodes
    if (node === undefined) return void near.destroy()
    const far = connect(portOf(node.rpcAddress), '127.0.0.1')
    sockets.push(
      near.on('error', () => far.destroy()),
      far.on('error', () => near.destroy()),
    )
    near.pipe(far).pipe(near)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const cut = (): void => {
    for (const socket of sockets) socket.destroy()
  }
  onTestFinished(() => {
    cut()
    server.close()
  })
  const forget = (): void => {
    for (const socket of sockets) socket.unpipe().resume()
  }
  return { via: `127.0.0.1:${(server.address() as AddressInfo).port}`, forget, cut }
}

/** Advances only the wall clock, as the sleep of a machine does. */
function sleepMachine(): void {
  const now = Date.now
  vi.spyOn(Date, 'now').mockImplementation(() => now() + 600_000)
}

describe('a client with seeds', () => {
  it("calls and streams with the variables of a node's container", async () => {
    const node = await startBank('a')
    const env = { CLUSTER: 'shop', SEEDS: node.address, KEYS: KEYS[0], NAME: 'a', BIND: node.address }
    for (const [name, value] of Object.entries(env)) vi.stubEnv(`SHOAL_${name}`, value)
    await using client = await createClient()
    const items: unknown[] = [await client.stub(Bank).pay(1)]
    for await (const item of client.stub(Bank).count()) items.push(item)
    expect(items).toEqual(['a', 1, 2, 3])
  })

  it('leaves no member, event or fault behind in 200 short lives', async () => {
    const node = await startBank('a')
    const events: unknown[] = []
    node.on('member', (event) => event.member.name === 'a' || events.push(event))
    node.on('fault', (fault) => (fault as { code?: string }).code === 'STALLED' || events.push(fault))
    const live = async (_: unknown, id: number): Promise<void> => {
      await using client = await open({ seeds: [node.address] })
      await client.stub(Bank).pay(id)
    }
    for (let batch = 0; batch < 20; batch++) await Promise.all(Array.from({ length: 10 }, live))
    expect([paid.length, node.members().length, events]).toEqual([200, 1, []])
  })

  it('loses no call while all nodes behind a DNS seed are replaced, whether it is busy or idle', async () => {
    const records = {
      'host.test': ['127.0.0.1'],
      get 'seeds.shop.test'(): SrvRecord[] {
        return cluster.nodes.map(({ address }) => ({ target: 'host.test', port: portOf(address) }))
      },
    }
    const server = await NameServer.start(records)
    const servers = dns.getServers()
    dns.setServers([server.address])
    onTestFinished(() => {
      dns.setServers(servers)
      return server.close()
    })
    for (const name of ['old-1', 'old-2', 'old-3']) await startBank(name)
    const seeds = ['srv://seeds.shop.test.']
    const [busy, idle] = [(await open({ seeds })).stub(Bank), (await open({ seeds })).stub(Bank)]
    let sent = 0
    let isRolling = true
    await idle.pay(sent++)
    const load = async (): Promise<void> => {
      while (isRolling) await busy.pay(sent++)
    }
    const roll = async (): Promise<void> => {
      for (const name of ['new-1', 'new-2', 'new-3']) {
        await startBank(name)
        await cluster.nodes.shift()?.shutdown()
      }
      isRolling = false
    }
    await Promise.all([load(), load(), load(), roll()])
    for (const bank of [busy, idle]) expect(await bank.pay(sent++)).toMatch(/^new/)
    expect([paid.length, new Set(paid).size]).toEqual([sent, sent])
  })

  it('resolves its seeds once for all calls after a freeze in which every node has gone', async () => {
    const old = await startBank('old')
    const seeds = vi.fn(() => cluster.nodes.map(({ address }) => address))
    const bank = (await open({ seeds })).stub(Bank, { retries: 0 })
    await cluster.crash(old)
    await startBank('new')
    sleepMachine()
    expect(await Promise.all([1, 2, 3].map((id) => bank.pay(id)))).toEqual(['new', 'new', 'new'])
    expect(seeds).toHaveBeenCalledTimes(2)
  })

  it('prefers a seed that has joined to a seed that is alone', async () => {
    cluster.keys = KEYS
    const alone = await cluster.start('alone')
    cluster.nodes.pop()
    const joined = await startBank('a')
    await startBank('b')
    for (let id = 0; id < 8; id++)
      await (await open({ seeds: [alone.address, joined.address] })).stub(Bank, { retries: 0 }).pay(id)
    expect(paid).toHaveLength(8)
  })

  it('routes by version, and waits for an instance that appears later', async () => {
    const client = await open({ seeds: [(await startBank('a')).address], versions: 'major' })
    const answer = client.stub(NextBank).pay(1)
    await (await cluster.start('b')).provide(NextBank, { pay: () => 'b', async *count() {} })
    expect(await answer).toBe('b')
  })

  it('reports that a call may have run if its node crashes', async () => {
    const node = await startBank('a')
    const started = gate()
    await node.provide('slow', { run: () => new Promise(() => started.open()) })
    const answer = (await open({ seeds: [node.address] })).stub<{ run(): void }>('slow').run()
    void started.opened.then(() => node.close())
    await expect(answer).rejects.toMatchObject({ executed: 'maybe' })
  })

  it('delivers one-way calls that precede close, and rejects later calls', async () => {
    const client = await open({ seeds: [(await startBank('a')).address] })
    sleepMachine()
    for (let id = 0; id < 50; id++) void client.stub(Bank, { oneWay: true }).pay(id)
    const closed = client.close()
    await expect(client.stub(Bank).pay(50)).rejects.toMatchObject({ code: 'CLOSED', executed: 'no' })
    await closed
    await until('all calls have run', () => paid.length === 50)
    await expect(client.stub(Bank).pay(51)).rejects.toMatchObject({ code: 'CLOSED', executed: 'no' })
  })

  it('suggests via if the advertised address is unreachable', async () => {
    const gone = await startBank('gone')
    await cluster.crash(gone)
    const node = await startBank('a', { rpc: { advertise: gone.rpcAddress } })
    const bank = (await open({ seeds: [node.address] })).stub(Bank, { retries: 0 })
    await expect(bank.pay(1)).rejects.toThrow(/ECONNREFUSED.*set 'via'/)
  })
})

it('createClient names the cause of a failure', async () => {
  const gone = await startBank('gone')
  const { address, rpcAddress } = await startBank('a')
  await gone.close()
  const cases: [ClientOptions, RegExp][] = [
    [{}, /set 'seeds'/],
    [{ bind: address } as ClientOptions, /bind/],
    [{ via: '7947' }, /a host and a port/],
    [{ seeds: [address], keys: OTHER_KEYS }, /key/],
    [{ seeds: [address], keys: undefined as never }, /key/],
    [{ seeds: [address], cluster: 'other' }, /another 'cluster'/],
    [{ seeds: [rpcAddress] }, /for an RPC address, set 'via'/],
    [{ seeds: [gone.address] }, /ECONNREFUSED/],
    [{ via: rpcAddress, keys: OTHER_KEYS }, /no key in common/],
    [{ via: rpcAddress, keys: undefined as never }, /keys/],
    [{ via: rpcAddress, cluster: 'other' }, /different clusters/],
    [{ via: address }, /not to its gossip port/],
    [{ via: gone.rpcAddress }, /ECONNREFUSED/],
  ]
  for (const [options, cause] of cases) await expect(open(options)).rejects.toThrow(cause)
})

describe('a client with via', () => {
  it('calls only that node, and names the port of a service on another node, as the CLI does', async () => {
    const node = await startBank('a')
    const faults: unknown[] = []
    node.on('fault', (fault) => faults.push((fault as { code?: string }).code))
    const other = await startBank('b')
    await other.provide('mail', { send: () => {} })
    await node.waitForServices(['mail'])
    const { via } = await forward()
    const client = await open({ via })
    for (let id = 0; id < 10; id++) expect(await client.stub(Bank).pay(id)).toBe('a')
    const advice = `'mail' runs on 'b' at ${other.rpcAddress}: forward port ${portOf(other.rpcAddress)}`
    await expect(client.stub<{ send(): void }>('mail').send()).rejects.toThrow(advice)
    expect(await cluster.shoal(`call bank.count --via ${via}`)).toMatchObject({ code: 0, out: '1\n2\n3' })
    expect(await cluster.shoal(`call mail.send --via ${via}`)).toMatchObject({
      code: 1,
      err: expect.stringContaining(advice),
    })
    expect((await cluster.shoal(`call bank.count --via ${node.address}`)).code).toBe(3)
    const missing = { SHOAL_CERT: 'none.pem', SHOAL_CERT_KEY: 'none.pem', SHOAL_CA: 'none.pem' }
    expect((await cluster.shoal(`call bank.count --via ${via}`, missing)).code).toBe(2)
    expect(faults).not.toContain('CALLER_REFUSED')
  })

  /** A client learns the versions of a node's services only through inspect. */
  const versionOptions = (isAllowed: boolean): ClientOptions => (isAllowed ? {} : { versions: 'any' })

  it.each([true, false])('follows the port to restarted and renamed nodes (inspect allowed: %s)', async (isAllowed) => {
    const options: NodeOptions = { authorize: ({ service }) => isAllowed || service === 'bank' }
    let node = await startBank('a', options)
    const bank = (await open({ via: (await forward()).via, ...versionOptions(isAllowed) })).stub(Bank, {
      retryDelay: 300,
    })
    for (const name of ['a', 'b']) {
      await cluster.crash(node)
      node = await startBank(name, options)
      expect(await bank.pay(1)).toBe(name)
    }
  })

  it.each([true, false])('repeats a lost call only on explicit request (inspect allowed: %s)', async (isAllowed) => {
    const contract = (idempotent: boolean) =>
      defineService('cards', { version: '1.0.0' }, { charge: method<[id: number], void>({ idempotent }) })
    const node = await startBank('a', { authorize: ({ service }) => isAllowed || service === 'cards' })
    const { via, cut } = await forward()
    await node.provide(contract(false), {
      charge(id) {
        if (!paid.includes(id)) cut()
        paid.push(id)
      },
    })
    const cards = (await open({ via, ...versionOptions(isAllowed) })).stub(contract(true), {
      retries: { error: 2 },
      retryDelay: 300,
    })
    await expect(cards.charge(1)).rejects.toMatchObject({ executed: 'maybe' })
    await cards.$with({ idempotent: true }).charge(2)
    expect(paid).toEqual([1, 2, 2])
  })

  it('says how to call a node that denies inspect', async () => {
    const node = await startBank('a', { authorize: ({ service }) => service === 'bank' })
    const options = { via: node.rpcAddress } as const
    await expect((await open(options)).stub(Bank, { retries: 0 }).pay(1)).rejects.toThrow("versions: 'any'")
    expect(await (await open({ ...options, versions: 'any' })).stub(Bank).pay(1)).toBe('a')
  })

  it('calls a node whose middleware wraps every result, including the list of services', async () => {
    const node = await startBank('a', { use: [async (_call, next) => ({ data: await next() })] })
    expect(await (await open({ via: node.rpcAddress })).stub(Bank).pay(1)).toEqual({ data: 'a' })
  })

  it('finds a service that has replaced another service', async () => {
    const node = await startBank('a')
    const first = await node.provide('first', { get: () => 1 })
    const client = await open({ via: node.rpcAddress })
    await first.stop()
    await node.provide('second', { get: () => 2 })
    expect(await client.stub<{ get(): number }>('second').get()).toBe(2)
  })

  it('sends no call into a connection that was dropped while the machine slept', async () => {
    await startBank('a')
    const { via, forget } = await forward()
    const bank = (await open({ via })).stub(Bank, { retries: 0 })
    await bank.pay(1)
    forget()
    sleepMachine()
    expect(await bank.pay(2)).toBe('a')
  })

  it('verifies certificates in both directions, and obeys authorize', async () => {
    const [root, foreign] = [new CertificateAuthority('root'), new CertificateAuthority('foreign')]
    const tls = (name: string, issuer = root) => ({ ...issuer.issue({ names: [name] }), ca: root.ca })
    const node = await startBank('a', { rpc: { tls: tls('a') }, authorize: ({ service }) => service !== 'bank' })
    await node.provide('who', { am: () => currentCall()?.caller })
    const options = { via: node.rpcAddress, name: 'ada', rpc: { tls: tls('ada') } }
    const client = await open(options)
    expect(await client.stub<{ am(): unknown }>('who').am()).toMatchObject({ node: 'ada', verified: true })
    await expect(client.stub(Bank).pay(1)).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
    const withCa = (ca: string) => open({ ...options, rpc: { tls: { ...tls('ada', foreign), ca } } })
    await expect(withCa(foreign.ca)).rejects.toThrow('its certificate is not accepted')
    await expect(withCa(`${foreign.ca}\n${root.ca}`)).rejects.toThrow('your certificate is not accepted')
    const misnamed = await cluster.start('b', { rpc: { tls: { ...tls('c'), verifyName: false } } })
    await expect(open({ ...options, via: misnamed.rpcAddress })).rejects.toThrow("does not name the node 'b'")
  })

  it.each(['seeds', 'via'])(
    'with %s logs an expiring certificate, and uses the certificate of setTls',
    async (route) => {
      const [root, next] = [new CertificateAuthority('root'), new CertificateAuthority('next')]
      const ca = `${root.ca}\n${next.ca}`
      const own = root.issue({ names: ['a'] })
      const node = await startBank('a', { rpc: { tls: { ...own, ca } } })
      const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() }
      const tls = { ...root.issue({ names: ['ada'], validMs: [-3_600_000, 360_000] }), ca }
      const target = route === 'via' ? { via: node.rpcAddress } : { seeds: [node.address] }
      const client = await open({ ...target, name: 'ada', rpc: { tls }, logger })
      expect(logger.warn.mock.calls).toMatchObject([[expect.stringContaining('setTls'), { code: 'TLS_EXPIRES' }]])
      expect(() => client.setTls({ ...tls, cert: 'no certificate' })).toThrow('cert')
      expect(await client.stub(Bank).pay(1)).toBe('a')
      await client.waitForServices([Bank]) // No refresh with the old certificate is in progress afterwards.

      client.setTls({ ...next.issue({ names: ['ada'] }), ca })
      node.setTls({ ...next.issue({ names: ['a'] }), ca: next.ca })
      await client.waitForServices([Bank])
      expect(await client.stub(Bank).pay(2)).toBe('a')
      expect(logger.warn).toHaveBeenCalledOnce()
      await client.close()
      expect(() => client.setTls(tls)).toThrow('the client is closed')
    },
  )

  it('filters on large metadata again when its expired certificate has been renewed', async () => {
    const root = new CertificateAuthority('root')
    const validFor = (hours: number) => [-3_600_000, hours * 3_600_000] as const
    const ca = root.renewed(validFor(48))
    const issue = (name: string, hours: number) => ({ ...root.issue({ names: [name], validMs: validFor(hours) }), ca })
    cluster.keys = KEYS
    const node = await cluster.start('a', { rpc: { tls: issue('a', 48) } })
    const notes = Array.from({ length: 1_000 }, (_, i) => `note ${i}`)
    await node.provide('reports', { build: () => 'built' }, { version: '1.0.0', meta: { tier: 'gold', notes } })
    let aheadMs = 0
    const clock = { ...systemRuntime.clock, wallMs: () => Date.now() + aheadMs }
    const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const options = { cluster: 'shop', keys: KEYS, name: 'ada', seeds: [node.address], logger }
    const client = await startClient({ ...options, rpc: { tls: issue('ada', 1) } }, { ...systemRuntime, clock }, {})
    onTestFinished(() => client.close())
    const Reports = defineService('reports', { version: '1.0.0' }, { build: method<[], string>() })
    const reports = client.stub(Reports, { where: ({ meta }) => meta['tier'] === 'gold' })

    aheadMs = 2 * 3_600_000
    await expect(reports.$with({ retries: 0 }).build()).rejects.toMatchObject({ executed: 'no' })
    client.setTls(issue('ada', 48))
    expect(await reports.build()).toBe('built')
  })

  it('rejects an unknown profile in its options or in SHOAL_PROFILE', async () => {
    const { address } = await startBank('a')
    const refusal = { code: 'INVALID_OPTION', message: expect.stringContaining("profile 'debgu' is invalid") }
    await expect(open({ seeds: [address], profile: 'debgu' as 'debug' })).rejects.toMatchObject(refusal)
    vi.stubEnv('SHOAL_PROFILE', 'debgu')
    await expect(open({ seeds: [address] })).rejects.toMatchObject(refusal)
  })
})
