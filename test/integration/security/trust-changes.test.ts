/** How CAs and revocation lists change on a running node or client. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { systemRuntime } from '../../../src/base/runtime.ts'
import { startClient } from '../../../src/client/create-client.ts'
import { createClient, createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { createSkippingClock, createVolume } from '../../support/nodes/certificate-volume.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

const CLUSTER = 'certificates'
const root = new CertificateAuthority('root')
const next = new CertificateAuthority('next')
const BOTH = root.ca + next.ca
const issue = (name: string, authority = root): Identity & { ca: string } => ({
  ...authority.issue({ names: [name] }),
  ca: authority.ca,
})

/** Starts the node 'server' with its certificates in files. `poll` runs checks of these files. */
async function startServer(files: Parameters<typeof createVolume>[0], options: NodeOptions = {}) {
  const { env, update } = createVolume(files)
  const { clock, runForMinute } = createSkippingClock()
  const common = { cluster: CLUSTER, name: 'server', bind: '127.0.0.1:0' }
  const server = await startNode({ ...common, ...options }, { ...systemRuntime, clock }, env)
  onTestFinished(() => server.close())
  const faults: string[] = []
  server.on('fault', (fault) => 'code' in fault && fault.code === 'TLS_NOT_RENEWED' && faults.push(fault.message))
  await server.provide('users', { get: () => 'Ada' }, { meta: { notes: 'too large for gossip'.repeat(200) } })
  const poll = (times: number): void => {
    for (let count = 0; count < times; count++) runForMinute()
  }
  return { server, update, poll, faults }
}

const CALL = { retries: 0, timeout: 30_000 }
const canCall = (users: { get(): Promise<unknown> }): Promise<boolean> =>
  users.get().then(
    () => true,
    () => false,
  )

async function serves({ address }: ShoalNode, identity: Identity): Promise<boolean> {
  const tls = { ...identity, ca: BOTH, verifyName: false }
  await using client = await createClient({ cluster: CLUSTER, name: 'api', seeds: [address], rpc: { tls } })
  return await canCall(client.stub<{ get(): string }>('users', CALL))
}

describe.skipIf(process.platform === 'win32')('setTls', () => {
  it('keeps the revocation list if crl is omitted, and emits no fault', async () => {
    const api = issue('api')
    const { server, faults } = await startServer({ ...issue('server'), crl: root.crl([api]) })
    server.setTls(Object.create(issue('server')))
    expect([await serves(server, api), await serves(server, issue('api'))]).toEqual([false, true])
    expect(faults).toEqual([])
  })

  it('lets a client remove the CA of the list that it keeps', async () => {
    const tls = { ...issue('server', next), ca: BOTH }
    await using server = await createNode({ cluster: CLUSTER, name: 'server', bind: '127.0.0.1:0', rpc: { tls } })
    const warn = vi.fn()
    await using client = await createClient({
      cluster: CLUSTER,
      name: 'api',
      seeds: [server.address],
      rpc: { tls: { ...issue('api'), ca: BOTH, crl: root.crl() } },
      logger: { debug() {}, info() {}, warn, error: warn },
    })
    client.setTls(issue('api', next))
    // A client fetches a large meta over a connection of its own, which must get the same certificates.
    await server.provide('users', { get: () => 'Ada' }, { meta: { notes: 'too large for gossip'.repeat(200) } })
    await client.waitForServices(['users'])
    expect(warn.mock.calls.filter(([text]) => /rpc\.tls/.test(text))).toEqual([])
    const users = client.stub<{ get(): string }>('users', { ...CALL, where: ({ meta }) => 'notes' in meta })
    expect(await users.get()).toBe('Ada')
  })

  it('replaces a list that it is given, and keeps no verifyName', async () => {
    const api = issue('api')
    const { server } = await startServer({ ...issue('server'), crl: root.crl([api]) })
    server.setTls({ ...issue('server'), crl: root.crl(), verifyName: false })
    expect(await serves(server, issue('other'))).toBe(true)
    server.setTls(issue('server'))
    expect([await serves(server, api), await serves(server, issue('other'))]).toEqual([true, false])
  })

  it('without crl does not let a client call a revoked node or fetch its metadata', async () => {
    const identity = issue('server')
    const authorize = vi.fn(() => true)
    const { server } = await startServer(identity, { authorize })
    const rpc = { tls: { ...issue('api'), crl: root.crl([identity]) } }
    const logger = { debug() {}, info() {}, warn() {}, error() {} }
    await using client = await createClient({ cluster: CLUSTER, name: 'api', seeds: [server.address], rpc, logger })
    client.setTls(issue('api'))
    const where = ({ meta }: { meta: Record<string, unknown> }): boolean => meta['notes'] !== undefined
    expect(await canCall(client.stub<{ get(): string }>('users', { ...CALL, where }))).toBe(false)
    expect(authorize).not.toHaveBeenCalled()
  })
})

describe.skipIf(process.platform === 'win32')('SHOAL_TLS_CA_FILE', () => {
  it('a node follows a rotation in three steps', async () => {
    const { server, update, poll, faults } = await startServer(issue('server'))
    const renewed = issue('server', next)
    const served = []
    for (const files of [{ ca: BOTH }, { ...renewed, ca: BOTH }, renewed]) {
      update(files)
      poll(2)
      served.push([await serves(server, issue('api')), await serves(server, issue('api', next))])
    }
    expect(served).toEqual([
      [true, true],
      [true, true],
      [false, true],
    ])
    expect(faults).toEqual([])
  })

  it('a node keeps its CA if all three files switch at once', async () => {
    const { server, update, poll, faults } = await startServer(issue('server'))
    update(issue('server', next))
    poll(4)
    expect(await serves(server, issue('api'))).toBe(true)
    expect(faults).toEqual(['certificate stays', 'CAs stay'].map((text) => expect.stringContaining(text)))
  })

  it('a node does not load half of a bundle that only one check has read', async () => {
    const { server, update, poll } = await startServer({ ...issue('server'), ca: BOTH })
    poll(1)
    update({ ca: BOTH.slice(0, -100) })
    poll(1)
    expect(await serves(server, issue('api', next))).toBe(true)
  })
})

describe.skipIf(process.platform === 'win32')('SHOAL_TLS_CRL_FILE', () => {
  it('a node loads a changed list, and keeps it if the file becomes empty', async () => {
    const [first, second] = [issue('api'), issue('api')]
    const { server, update, poll, faults } = await startServer({ ...issue('server'), crl: root.crl([first]) })
    expect([await serves(server, first), await serves(server, second)]).toEqual([false, true])
    for (const crl of [root.crl([second]), '']) {
      update({ ...issue('server'), crl })
      poll(3)
      expect([await serves(server, first), await serves(server, second)]).toEqual([true, false])
    }
    expect(faults).toEqual([expect.stringContaining('crl is empty')])
  })

  it('a client stops calling a node that a changed list revokes', async () => {
    const identity = issue('server')
    const { server } = await startServer(identity)
    const { env, update } = createVolume({ ...issue('api'), crl: root.crl() })
    const { clock, runForMinute } = createSkippingClock()
    const options = { cluster: CLUSTER, name: 'api', seeds: [server.address] }
    await using client = await startClient(options, { ...systemRuntime, clock }, env)
    const users = client.stub<{ get(): string }>('users', CALL)
    expect(await users.get()).toBe('Ada')
    update({ crl: root.crl([identity]) })
    runForMinute()
    runForMinute()
    await expect(users.get()).rejects.toThrow('revoked')
  })

  it('the CLI does not call a revoked node', async () => {
    const identity = issue('server')
    const { server } = await startServer(identity)
    const { cert, key, ca } = issue('ops')
    const own = { SHOAL_CERT: cert, SHOAL_CERT_KEY: key, SHOAL_CA: ca, SHOAL_CERT_NAME: 'ops' }
    const env = { SHOAL_CLUSTER: CLUSTER, SHOAL_SEEDS: server.address, ...own }
    const files = createVolume({ cert, key, crl: root.crl([identity]) }).env
    await runCli(['call', 'users.get'], env, recordingScreen())
    await expect(runCli(['call', 'users.get'], { ...env, ...files }, recordingScreen())).rejects.toThrow('revoked')
  })

  it.each([
    ['node', startNode, { bind: '127.0.0.1:0' }],
    ['client', startClient, {}],
  ])('a %s refuses to start if it would ignore the list', async (_, start, own) => {
    const { server } = await startServer(issue('server'))
    const tls = { ...issue('api'), ca: root.ca }
    const crl = root.crl()
    const env = { SHOAL_TLS_CRL_FILE: temporaryFile(crl) }
    const options = { ...own, cluster: CLUSTER, name: 'api', seeds: [server.address] }
    await expect(start(options, systemRuntime, env)).rejects.toThrow('has no effect without certificates')
    await expect(start({ ...options, rpc: { tls } }, systemRuntime, env)).rejects.toThrow(
      'pass the list as rpc.tls.crl',
    )
    await using caller = await start({ ...options, rpc: { tls: { ...tls, crl } } }, systemRuntime, env)
    expect(await caller.stub<{ get(): string }>('users', CALL).get()).toBe('Ada')
  })

  it('a node keeps its list if the file gets the list of an unknown CA, or a list that is cut off', async () => {
    const api = issue('api')
    const { server, update, poll, faults } = await startServer({ ...issue('server'), crl: root.crl([api]) })
    for (const crl of [next.crl(), root.crl() + root.crl([api]).slice(0, 100)]) {
      update({ crl })
      poll(3)
      expect(await serves(server, api)).toBe(false)
    }
    expect(faults).toEqual([expect.stringContaining('would revoke nothing'), expect.stringContaining('cut off')])
  })

  it('a node, a client and the CLI refuse to start with only the list of an unknown CA', async () => {
    const { server } = await startServer(issue('server'))
    const { cert, key, ca } = issue('api')
    const { env } = createVolume({ cert, key, ca, crl: next.crl() })
    const options = { cluster: CLUSTER, name: 'api', seeds: [server.address] }
    const refusal = 'crl would revoke nothing'
    await expect(startNode({ ...options, bind: '127.0.0.1:0' }, systemRuntime, env)).rejects.toThrow(refusal)
    await expect(startClient(options, systemRuntime, env)).rejects.toThrow(refusal)
    const own = { SHOAL_CERT: cert, SHOAL_CERT_KEY: key, SHOAL_CA: ca, SHOAL_CERT_NAME: 'api' }
    const cliEnv = { ...env, ...own, SHOAL_CLUSTER: CLUSTER, SHOAL_SEEDS: server.address }
    await expect(runCli(['call', 'users.get'], cliEnv, recordingScreen())).rejects.toThrow(refusal)
  })

  it('an empty variable is an error', async () => {
    const env = { ...createVolume(issue('server')).env, SHOAL_TLS_CRL_FILE: '' }
    await expect(startNode({ cluster: CLUSTER }, systemRuntime, env)).rejects.toThrow('SHOAL_TLS_CRL_FILE is empty')
  })
})
