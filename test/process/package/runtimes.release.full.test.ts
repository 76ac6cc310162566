/** Runs nodes on Deno and Bun, in one cluster with a node on Node.js. A runtime that is not on PATH is skipped. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { copyFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import type { NodeOptions, RpcTlsOptions, ShoalNode } from '../../../src/index.ts'
import { stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { gate, until } from '../../support/until.ts'

/** Deno gets only the permissions that the guide lists. */
const RUNTIMES = [
  { name: 'Deno', command: 'deno', args: ['run', '--no-prompt', '--allow-net', '--allow-env', '--allow-sys'] },
  { name: 'Bun', command: 'bun', args: ['--no-install'] },
] as const

const PATIENT = { timeout: 60_000 }
const keys = [randomBytes(32).toString('base64')]
const root = new CertificateAuthority('root')
/** A CA that the runtime trusts by default, as it trusts the public CAs. No node on that runtime has it in `ca`. */
const systemCa = new CertificateAuthority('system')
const nodes = new TestNodes()
const children: ChildProcess[] = []
let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
  // Deno uses node_modules only in a project that has a package.json.
  await writeFile(join(built.folder, 'package.json'), JSON.stringify({ dependencies: { shoal: '*' } }))
  await writeFile(join(built.folder, 'system-ca.pem'), systemCa.ca)
  await copyFile(
    join(import.meta.dirname, '../../support/package/runtime-program.mjs'),
    join(built.folder, 'guest.mjs'),
  )
})

afterEach(async () => {
  for (const child of children.splice(0)) child.kill('SIGKILL')
  await nodes.close()
})

afterAll(() => built?.remove())

function tlsOf(name: string, change: Partial<RpcTlsOptions> = {}): RpcTlsOptions {
  return { ...root.issue({ names: [name] }), ca: root.ca, ...change }
}

async function startHost(options: NodeOptions): Promise<ShoalNode> {
  const host = await nodes.start('host', options)
  await host.provide('host', { echo: (value: unknown) => value })
  return host
}

describe.for(RUNTIMES)('on $name', ({ name, command, args }) => {
  const version = /\d+\.\d+\.\d+/.exec(spawnSync(command, ['--version'], { encoding: 'utf8' }).stdout ?? '')?.[0]
  const test = it.skipIf(version === undefined)

  async function launch(options: NodeOptions): Promise<{ child: ChildProcess; printed: Record<string, string> }> {
    const all = { cluster: nodes.cluster, name: 'guest', bind: '127.0.0.1:0', ...options }
    const file = join(built.folder, 'system-ca.pem')
    const trustStore = { NODE_EXTRA_CA_CERTS: file, DENO_CERT: file, SSL_CERT_FILE: file, DENO_TLS_CA_STORE: 'system' }
    const child = spawn(command, [...args, 'guest.mjs', JSON.stringify(all)], {
      cwd: built.folder,
      env: { ...process.env, ...trustStore, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    children.push(child)
    for await (const line of createInterface(child.stdout)) return { child, printed: JSON.parse(line) }
    throw new Error(`${name} exited without printing a line`)
  }

  async function joinGuest(host: ShoalNode, options: NodeOptions): ReturnType<typeof launch> {
    const guest = await launch({ seeds: [host.address], ...options })
    expect(guest.printed).toHaveProperty('address')
    await host.waitForServices(['guest'], PATIENT)
    return guest
  }

  async function expectWorkingNode(hostOptions: NodeOptions, guestOptions: NodeOptions): Promise<void> {
    const host = await startHost(hostOptions)
    const received = gate<unknown>()
    await host.subscribe('greeted', (data) => received.open(data))
    const health = { bind: '127.0.0.1:0', metrics: true }
    const { child, printed } = await joinGuest(host, { ...guestOptions, health })
    const call = (method: string, ...values: unknown[]): Promise<unknown> =>
      host.callCb('guest', method, values, PATIENT)

    const value = { at: new Date(0), tags: new Map([['a', 1n]]), text: 'é'.repeat(500_000) }
    expect(await call('echo', value)).toEqual(value)
    expect(await call('callHost', value)).toEqual(value)
    expect(await call('who')).toBe('host')
    let count = 0
    for await (const item of host.streamCb('guest', 'count', [1_000], PATIENT)) expect(item).toBe(count++)
    expect(count).toBe(1_000)
    await call('publish', 'greeted', 'hello')
    expect(await received.opened).toBe('hello')
    await expect(call('removeAllListeners')).rejects.toMatchObject({ code: 'NO_METHOD' })

    const metrics = parseMetrics(await (await fetch(`http://${printed['healthAddress']}/metrics`)).text())
    expect(sampleValue(metrics, 'shoal_memory_utilization')).toBeGreaterThan(0)
    expect(sampleValue(metrics, 'shoal_memory_utilization')).toBeLessThan(0.5)

    child.kill('SIGTERM')
    await once(child, 'exit')
    await until('the guest has left gracefully', () => stateOf(host, 'guest') === 'left')
  }

  test('a node calls, serves, streams, publishes, reports metrics and shuts down', () => expectWorkingNode({}, {}))

  test('a node does the same with keys and rpc.tls', () =>
    expectWorkingNode({ keys, rpc: { tls: tlsOf('host') } }, { keys, rpc: { tls: tlsOf('guest') } }))

  test('createNode rejects keys without rpc.tls, and names the fix', async () => {
    const message = expect.stringMatching(new RegExp(`on ${name}.*also set 'rpc.tls'`))
    expect((await launch({ keys })).printed).toEqual({ code: 'INVALID_OPTION', message })
  })

  test('a node refuses a caller whose certificate is from another CA', async () => {
    const other = new CertificateAuthority('other')
    const host = await startHost({ rpc: { tls: { ...other.issue({ names: ['host'] }), ca: [other.ca, root.ca] } } })
    await joinGuest(host, { rpc: { tls: tlsOf('guest') } })
    await expect(host.callCb('guest', 'echo', [1], PATIENT)).rejects.toThrow('your certificate is not accepted')
  })

  test('a node refuses a caller whose CA is trusted by the runtime but is not in ca', async () => {
    const tls = { ...systemCa.issue({ names: ['host'] }), ca: [systemCa.ca, root.ca] }
    const host = await startHost({ rpc: { tls } })
    await joinGuest(host, { rpc: { tls: tlsOf('guest') } })
    await expect(host.callCb('guest', 'echo', [1], PATIENT)).rejects.toThrow('your certificate is not accepted')
  })

  test('a node does not call a node whose CA is trusted by the runtime but is not in ca', async () => {
    const host = await startHost({ rpc: { tls: tlsOf('host') } })
    await joinGuest(host, { rpc: { tls: tlsOf('guest') } })
    const tls = { ...systemCa.issue({ names: ['other'] }), ca: [systemCa.ca, root.ca] }
    const other = await nodes.start('other', { seeds: [host.address], rpc: { tls } })
    await other.provide('other', { echo: (value: unknown) => value })
    expect(await host.callCb('guest', 'callHost', [1, 'other'], PATIENT)).toMatch('its certificate is not accepted')
  })

  test('a node accepts a peer with the same intermediate CA, although ca has only the root', async () => {
    const intermediate = new CertificateAuthority('intermediate', root)
    const chainOf = (node: string): RpcTlsOptions => {
      const issued = intermediate.issue({ names: [node] })
      return { ...issued, cert: issued.cert + intermediate.ca, ca: root.ca }
    }
    const host = await startHost({ rpc: { tls: chainOf('host') } })
    await joinGuest(host, { rpc: { tls: chainOf('guest') } })
    expect(await host.callCb('guest', 'callHost', [1], PATIENT)).toBe(1)
  })

  test.for([
    { hasIntermediate: true, refusal: 'your certificate is revoked' },
    { hasIntermediate: false, refusal: name === 'Bun' ? 'ca must also contain' : 'your certificate is revoked' },
  ])(
    'a node refuses a revoked caller (intermediate CA in ca: $hasIntermediate)',
    async ({ hasIntermediate, refusal }) => {
      const intermediate = new CertificateAuthority('intermediate', root)
      const revoked = intermediate.issue({ names: ['host'] })
      const host = await startHost({ rpc: { tls: { ...revoked, cert: revoked.cert + intermediate.ca, ca: root.ca } } })
      const ca = hasIntermediate ? [root.ca, intermediate.ca] : root.ca
      // A node starts only if a CA that it knows has signed one of its lists.
      const crl = [root.crl([]), intermediate.crl([revoked])]
      await joinGuest(host, { rpc: { tls: tlsOf('guest', { ca, crl }) } })
      await expect(host.callCb('guest', 'echo', [1], PATIENT)).rejects.toThrow(refusal)
    },
  )

  test('setTls replaces the certificates, or throws where the runtime would ignore them', async () => {
    const host = await startHost({ rpc: { tls: tlsOf('host') } })
    await joinGuest(host, { rpc: { tls: tlsOf('guest') } })
    const next = new CertificateAuthority('next')
    const renewed = { ...next.issue({ names: ['guest'] }), ca: [next.ca, root.ca] }
    const outcome = await host.callCb('guest', 'setTls', [renewed], PATIENT)
    if (name === 'Bun') return expect(outcome).toMatch(/Bun cannot replace the certificates.*restart/)
    expect(outcome).toBe('replaced')
    host.setTls({ ...next.issue({ names: ['host'] }), ca: next.ca })
    expect(await host.callCb('guest', 'echo', [1], PATIENT)).toBe(1)
  })

  if (name === 'Deno') {
    test('createNode rejects a key of 24 bytes', async () => {
      const { printed } = await launch({ keys: [randomBytes(24).toString('base64')], rpc: { tls: tlsOf('guest') } })
      expect(printed).toEqual({ code: 'INVALID_OPTION', message: expect.stringContaining('AES-192') })
    })
  }

  if (name === 'Bun') {
    test('postgresStore finds pg, and sqliteStore names the module that Bun lacks', async () => {
      const source = `import { postgresStore, sqliteStore } from 'shoal/keyed'
postgresStore('postgres://127.0.0.1:1/none', 'state')
await sqliteStore('state.db', 'state').load('a').catch(({ message }) => console.log(message))`
      await writeFile(join(built.folder, 'stores.mjs'), source)
      await symlink(join(import.meta.dirname, '../../../node_modules/pg'), join(built.folder, 'node_modules/pg'))
      const result = spawnSync(command, [...args, 'stores.mjs'], { cwd: built.folder, encoding: 'utf8' })
      expect(result).toMatchObject({ status: 0, stdout: expect.stringContaining('has no node:sqlite') })
    })
  }
})
