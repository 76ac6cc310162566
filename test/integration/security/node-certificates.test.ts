/** Certificates in a running cluster: revocation, CA rotation, name verification and expiry warnings. */
import { connect } from 'node:tls'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { currentCall, type RpcTlsOptions, type ShoalNode } from '../../../src/index.ts'
import { onFault, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { isPromtoolMissing, Scrapes } from '../../support/observability/fired-alerts.ts'
import { until } from '../../support/until.ts'

const HOUR_MS = 3_600_000
const root = new CertificateAuthority('root')

const nodes = new TestNodes()
afterEach(() => nodes.close())

function tls(identity: Identity, change: Partial<RpcTlsOptions> = {}): RpcTlsOptions {
  return { ...identity, ca: root.ca, ...change }
}

const service = {
  who: () => currentCall()?.caller,
  async *ticks() {
    for (let n = 0; ; n++) {
      yield n
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  },
}

async function start(name: string, options: RpcTlsOptions): Promise<ShoalNode> {
  const node = await nodes.start(name, { rpc: { tls: options } })
  await node.provide(`at-${name}`, service)
  return node
}

async function untilConverged(...all: readonly ShoalNode[]): Promise<void> {
  await until('all see each other', () =>
    all.every((node) =>
      all.every(({ name }) => stateOf(node, name) === 'alive' && node.getNodes(`at-${name}`).length > 0),
    ),
  )
}

interface CallLoop {
  /** Resolves when some more calls have been made. Rejects if one has failed. */
  readonly moreCalls: () => Promise<unknown>
  readonly stop: () => Promise<void>
}

/** Makes sequential calls until `stop` is called. */
function startCalling(from: ShoalNode, to: string): CallLoop {
  let made = 0
  let isOver = false
  const calls = (async () => {
    for (; !isOver; made++) await from.callCb(`at-${to}`, 'who', [], { timeout: 60_000 })
  })()
  calls.catch(() => {})
  const moreCalls = (): Promise<unknown> => {
    const past = made + 50
    return Promise.race([until('calls go on', () => made > past), calls])
  }
  const stop = (): Promise<void> => {
    isOver = true
    return calls
  }
  return { moreCalls, stop }
}

const identities = { a: root.issue({ names: ['a'] }), b: root.issue({ names: ['b'] }), c: root.issue({ names: ['c'] }) }

it('a revoked node is disconnected, including its open streams, and no call between the other nodes fails', async () => {
  const a = await start('a', tls(identities.a))
  const b = await start('b', tls(identities.b))
  const c = await start('c', tls(identities.c))
  await untilConverged(a, b, c)
  const others = [startCalling(c, 'a'), startCalling(a, 'c')]
  const stream = b.streamCb('at-a', 'ticks', [], { timeout: Number.POSITIVE_INFINITY })
  const fromB = a.streamCb('at-b', 'ticks', [], { timeout: Number.POSITIVE_INFINITY })
  await Promise.all([stream.next(), fromB.next()])
  expect(await b.callCb('at-a', 'who', [])).toMatchObject({ node: 'b', verified: true })
  const crl = root.crl([identities.b])
  for (const node of [a, c]) node.setTls(tls(identities[node.name as 'a' | 'c'], { crl }))
  // The first request may be sent before b learns that its connection is closing, so only the second has a fixed error
  // code.
  expect(await rejection(b.callCb('at-a', 'who', [], { timeout: 60_000 }))).toMatchObject({ executed: 'no' })
  const refused = await rejection(b.callCb('at-a', 'who', [], { timeout: 60_000 }))
  expect(refused).toMatchObject({ code: 'UNREACHABLE', executed: 'no' })
  expect((refused as Error).message).toContain('your certificate is revoked')
  expect(await rejection(a.callCb('at-b', 'who', [], { timeout: 60_000 }))).toMatchObject({ code: 'UNREACHABLE' })
  for (const open of [stream, fromB]) {
    const end = await rejection(
      (async () => {
        for await (const _ of open);
      })(),
    )
    expect(end).toMatchObject({ code: 'CONNECTION_LOST' })
  }
  await Promise.all(others.map(({ moreCalls }) => moreCalls()))
  await Promise.all(others.map(({ stop }) => stop()))
})

/** Both CAs issue the same serial numbers, and the old CA has revoked those that the new CA is about to use. */
it.each([
  ['a root by one of another name', root, new CertificateAuthority('next')],
  ['a root by one of the same name', root, new CertificateAuthority('root')],
  [
    'an intermediate authority, which alone is trusted,',
    new CertificateAuthority('middle', root),
    new CertificateAuthority('middle', root),
  ],
])('replacing %s fails no call, and locks out a node that still has an old certificate', async (_, old, next) => {
  let serial = 0
  const issued = (by: CertificateAuthority, name: string): Identity => by.issue({ names: [name], serial: ++serial })
  const lists = { old: old.crl([4, 5, 6, 7, 8, 9].map((each) => old.issue({ serial: each }))), next: next.crl() }
  const first = (name: string): RpcTlsOptions => ({ ...issued(old, name), ca: old.ca, crl: lists.old })
  const [a, b, late] = [await start('a', first('a')), await start('b', first('b')), await start('late', first('late'))]
  await untilConverged(a, b, late)
  const calls = [startCalling(a, 'b'), startCalling(b, 'a')]
  const step = async (change: (name: string) => RpcTlsOptions, ...all: readonly ShoalNode[]): Promise<void> => {
    for (const node of all) {
      await Promise.all(calls.map(({ moreCalls }) => moreCalls()))
      node.setTls(change(node.name))
    }
  }
  const both = { ca: [old.ca, next.ca], crl: [lists.old, lists.next] }
  serial = 0
  await step((name) => ({ ...issued(old, name), ...both }), a, b, late)
  await step((name) => ({ ...issued(next, name), ...both }), a, b)
  expect(await late.callCb('at-a', 'who', [])).toMatchObject({ verified: true })
  await step((name) => ({ ...issued(next, name), ca: next.ca, crl: lists.next }), a, b)
  await until('late is out', async () => {
    const failure = await late.callCb('at-a', 'who', [], { timeout: 60_000 }).catch((error: unknown) => error)
    return failure instanceof Error && /SELF_SIGNED|not accepted/.test(failure.message)
  })
  for (const { moreCalls, stop } of calls) await moreCalls().then(stop)
})

it("a node with another node's certificate is disconnected once verifyName is enabled", async () => {
  const shared = root.issue({ names: ['a'] })
  const a = await start('a', tls(shared, { verifyName: false }))
  const b = await start('b', tls(shared, { verifyName: false }))
  await untilConverged(a, b)
  expect(await b.callCb('at-a', 'who', [])).toMatchObject({ verified: false })
  a.setTls(tls(shared))
  const failures = [1, 2].map(() => b.callCb('at-a', 'who', [], { timeout: 60_000 }))
  for (const failure of failures) expect(await rejection(failure)).toMatchObject({ executed: 'no' })
  expect(await rejection(b.callCb('at-a', 'who', []))).toMatchObject({ code: 'UNREACHABLE' })
})

it('a wildcard certificate admits its whole domain, but verifies no node name', async () => {
  const wildcard = root.issue({ names: ['*.shop.internal'] })
  const a = await start('a.shop.internal', tls(wildcard))
  const b = await start('b.shop.internal', tls(wildcard))
  const both = await start('c.shop.internal', tls(root.issue({ names: ['*.shop.internal', 'c.shop.internal'] })))
  await untilConverged(a, b, both)
  expect(await b.callCb('at-a.shop.internal', 'who', [])).toMatchObject({ node: 'b.shop.internal', verified: false })
  expect(await both.callCb('at-a.shop.internal', 'who', [])).toMatchObject({ node: 'c.shop.internal', verified: true })
})

it.skipIf(isPromtoolMissing)('an alert fires for a certificate that expires soon, until it is renewed', async () => {
  const a = await start('a', tls(root.issue({ names: ['a'], validMs: [-HOUR_MS, HOUR_MS / 10] })))
  const [before, after] = [new Scrapes(), new Scrapes()]
  before.add([a])
  a.setTls(tls(identities.a))
  after.add([a])
  expect([before.firedAlerts(), after.firedAlerts()]).toEqual([['ShoalCertificateExpiring'], []])
})

it('inspect() reports when the certificate, CA and CRL expire, and a fault warns in advance', async () => {
  const middle = new CertificateAuthority('middle', root)
  const { cert, key } = middle.issue({ names: ['a'], validMs: [-HOUR_MS, HOUR_MS / 10] })
  const crl = [root.crl([], [-HOUR_MS, 2 * HOUR_MS]), middle.crl([], [-HOUR_MS, 2 * HOUR_MS])]
  const a = await nodes.start('a', { rpc: { tls: { cert: cert + middle.ca, key, ca: root.ca, crl } } })
  const faults: Error[] = []
  onFault(a, (fault) => faults.push(fault))
  await until('it is told', () => faults.length > 0)
  expect(faults).toMatchObject([{ code: 'TLS_EXPIRES' }])
  const { expires } = a.inspect().rpc
  expect(faults[0]?.message).toContain(expires?.cert)
  const inHours = Object.entries(expires ?? {}).map(([part, at]) => [part, (Date.parse(at) - Date.now()) / HOUR_MS])
  expect(Object.fromEntries(inHours)).toMatchObject({
    cert: expect.closeTo(0.1, 1),
    ca: expect.closeTo(1, 0),
    crl: expect.closeTo(2, 1),
  })
  a.setTls(tls(identities.a))
  const renewed = a.inspect().rpc.expires
  expect(renewed).toEqual({ cert: expect.any(String), ca: expect.any(String), crl: expires?.crl })
  expect(renewed?.cert).not.toBe(expires?.cert)
  const b = await start('b', tls(identities.b))
  expect(Object.keys(b.inspect().rpc.expires ?? {})).toEqual(['cert', 'ca'])
})

it('refuses a caller that hides its revoked intermediate CA behind an expired copy', async () => {
  const middle = new CertificateAuthority('middle', root)
  const { cert, key } = middle.issue({ names: ['b'] })
  const crl = root.crl([{ cert: middle.ca, key: '' }])
  const a = await start('a', tls(identities.a, { crl }))
  const faults: Error[] = []
  onFault(a, (fault) => faults.push(fault))
  const decoy = middle.renewed([-2 * HOUR_MS, -HOUR_MS], root)
  const port = Number(a.members()[0]?.rpcAddress?.split(':').at(-1))
  const socket = connect({ host: '127.0.0.1', port, cert: cert + decoy + middle.ca, key, rejectUnauthorized: false })
  onTestFinished(() => void socket.destroy())
  socket.on('error', () => {})
  await until('the caller is refused', () => faults.length > 0)
  expect(faults[0]).toMatchObject({ reason: 'tls-untrusted', message: expect.stringContaining('is revoked') })
})

it('accepts a CA without a subject, and explains a certificate that this CA did not issue', async () => {
  const unnamed = new CertificateAuthority('')
  const a = await start('a', tls(unnamed.issue({ names: ['a'] }), { ca: unnamed.ca }))
  expect(() => a.setTls(tls(identities.a, { ca: unnamed.ca }))).toThrow('not among the CAs')
})

it('caller.workload is the only URI of the current certificate, in remote and local calls', async () => {
  const workload = 'spiffe://shop.test/api'
  const withUris = (uris: string[]) => tls(root.issue({ uris }), { verifyName: false })
  const [a, b] = [await start('a', withUris([])), await start('b', withUris([workload]))]
  await untilConverged(a, b)
  expect(await b.callCb('at-a', 'who', [])).toMatchObject({ workload, verified: false })
  expect(await b.callCb('at-b', 'who', [])).toMatchObject({ workload, verified: true })
  for (const uris of [[], [workload, 'urn:shop:web'], [`urn:shop:web, URI:${workload}`]]) {
    b.setTls(withUris(uris))
    for (const service of ['at-a', 'at-b']) expect(await b.callCb(service, 'who', [])).not.toHaveProperty('workload')
  }
})
