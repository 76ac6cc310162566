/** Renewal of the certificate files in `SHOAL_TLS_*`, with real files and sockets. The tests trigger the polls. */
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { systemRuntime } from '../../../src/base/runtime.ts'
import { startClient } from '../../../src/client/create-client.ts'
import { currentCall } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { createSkippingClock, createVolume } from '../../support/nodes/certificate-volume.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const MINUTE_MS = 60_000
const NAME = 'api.shop.internal'
const root = new CertificateAuthority('root')
const other = new CertificateAuthority('other')
const issue = (name = NAME): Identity => root.issue({ names: [name] })
const serialOf = ({ cert }: Identity): string => new X509Certificate(cert).serialNumber

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Starts a node or a client with certificate files, and a peer that returns the serial number of its caller. */
async function start(
  kind: 'node' | 'client' | 'client with via',
  first = issue(),
  variables: Record<string, string> = {},
) {
  const peer = await nodes.start('peer', { rpc: { tls: { ...issue('peer'), ca: root.ca } } })
  await peer.provide('peer', { serial: () => currentCall()?.caller.certificate?.serialNumber })
  const volume = createVolume({ ...first, ca: root.ca })
  const time = createSkippingClock()
  const log = vi.fn()
  const logger = { debug() {}, info() {}, warn: log, error: log }
  const target = kind === 'client with via' ? { via: peer.members()[0]?.rpcAddress } : { seeds: [peer.address] }
  const options = { cluster: nodes.cluster, name: NAME, logger, ...target }
  const runtime = { ...systemRuntime, clock: time.clock }
  const subject = await (kind === 'node'
    ? startNode({ ...options, bind: '127.0.0.1:0' }, runtime, { ...volume.env, ...variables })
    : startClient(options, runtime, { ...volume.env, ...variables }))
  onTestFinished(() => subject.close())
  await subject.waitForServices(['peer'])
  const serial = () => subject.stub<{ serial(): string }>('peer', { timeout: MINUTE_MS }).serial()
  const faults = () => log.mock.calls.filter(([, { code }]) => code === 'TLS_NOT_RENEWED').map(([text]) => text)
  expect(await serial()).toBe(serialOf(first))
  return { subject, first, serial, faults, ...volume, ...time }
}

describe.skipIf(process.platform === 'win32')('certificate files', () => {
  it.each(['node', 'client'] as const)('a %s uses renewed files until setTls is called', async (kind) => {
    const { subject, update, runForMinute, serial, faults } = await start(kind)
    const [renewed, chosen] = [issue(), issue()]
    expect(() => subject.setTls({ ...chosen, ca: other.ca })).toThrow('not among the CAs')
    update(renewed)
    runForMinute()
    expect(await serial()).toBe(serialOf(renewed))
    subject.setTls({ ...chosen, ca: root.ca })
    update({ ...issue(), ca: other.ca })
    runForMinute()
    expect(await serial()).toBe(serialOf(chosen))
    expect(faults()).toEqual([])
  })

  it.each(['client', 'client with via'] as const)('a frozen %s uses renewed files for its next call', async (kind) => {
    const { update, freezeForMinute, serial, faults } = await start(kind)
    const renewed = issue()
    update(renewed)
    freezeForMinute()
    expect(await serial()).toBe(serialOf(renewed))
    expect(faults()).toEqual([])
  })

  it.each(['node', 'client'] as const)(
    'a %s that does not verify names keeps its workload and its CA',
    async (kind) => {
      const api = { names: [NAME], uris: ['spiffe://shop.test/api'] }
      const { update, runForMinute, serial, faults } = await start(kind, root.issue(api), {
        SHOAL_TLS_VERIFY_NAME: 'false',
      })
      const renewed = root.issue(api)
      for (const files of [
        renewed,
        root.issue({ ...api, uris: ['spiffe://shop.test/web'] }),
        issue(),
        other.issue(api),
      ]) {
        update(files)
        runForMinute()
        expect(await serial()).toBe(serialOf(renewed))
      }
      const problems = ['to spiffe://shop.test/web', 'to none', 'not among the CAs']
      expect(faults()).toEqual(problems.map((text) => expect.stringContaining(text)))
    },
  )

  it.each(['node', 'client'] as const)('a %s stops polling when it closes', async (kind) => {
    const { subject, slowIntervals } = await start(kind)
    await subject.close()
    expect(slowIntervals.size).toBe(0)
  })

  it('polling does not keep the process of a client alive', async () => {
    const { slowIntervals } = await start('client')
    expect([...slowIntervals.keys()].map((timer) => (timer as NodeJS.Timeout).hasRef())).toEqual([false])
  })

  it('a node reports each unusable certificate once, keeps the old one, and loads a later usable one', async () => {
    const { first, update, env, runForMinute, serial, faults } = await start('node')
    const next = issue()
    const changes: readonly (readonly [() => void, string])[] = [
      [() => update({ ...next, cert: next.cert.slice(0, 200) }), 'cert contains no CERTIFICATE'],
      [() => update({ ...next, key: first.key }), 'key does not belong to cert'],
      [() => update(other.issue({ names: [NAME] })), 'not among the CAs'],
      [() => update(issue('admin')), 'issued for another node'],
      [() => update(issue('*.shop.internal')), 'does not prove the name'],
      [() => update(root.issue({ names: [NAME], validMs: [-2_000, -1_000] })), 'expired on'],
      [() => rmSync(join(env.SHOAL_TLS_KEY_FILE, '../..data/key')), 'ENOENT'],
    ]
    for (const [change] of changes) {
      change()
      runForMinute()
      runForMinute()
      expect(await serial()).toBe(serialOf(first))
    }
    await expect.poll(faults).toEqual(changes.map(([, text]) => expect.stringContaining(text)))
    update(next)
    runForMinute()
    expect(await serial()).toBe(serialOf(next))
  })

  it('a certificate from a CA that is added at the same time is refused, and the CA in use can still renew', async () => {
    const { first, update, runForMinute, serial, faults } = await start('node')
    const ca = root.ca + other.ca
    update({ ...other.issue({ names: [NAME] }), ca })
    runForMinute()
    expect(await serial()).toBe(serialOf(first))
    const renewed = issue()
    update({ ...renewed, ca })
    runForMinute()
    expect(await serial()).toBe(serialOf(renewed))
    await expect.poll(faults).toEqual([expect.stringContaining('not among the CAs')])
  })

  it('a node does not read a pipe again, because that would block its event loop', async () => {
    const { first, env, runForMinute, serial, faults } = await start('node')
    rmSync(env.SHOAL_TLS_KEY_FILE)
    execFileSync('mkfifo', [env.SHOAL_TLS_KEY_FILE])
    runForMinute()
    expect(await serial()).toBe(serialOf(first))
    expect(faults()).toEqual([])
  })

  it('a wildcard certificate is renewed with a wildcard certificate', async () => {
    const { update, runForMinute, serial } = await start('node', issue('*.shop.internal'))
    const renewed = issue('*.shop.internal')
    update(renewed)
    runForMinute()
    expect(await serial()).toBe(serialOf(renewed))
  })
})
