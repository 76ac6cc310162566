/** Tests each way in which a handshake can be refused: both sides report the reason, and no handler runs. */
import { connect } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import { CertificateAuthority, type CertificateOptions } from '../../../harness/certificates.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import type { ChannelSecurity } from '../../../src/rpc/tls/channel-security.ts'
import { KeySecurity } from '../../../src/rpc/tls/key-security.ts'
import { failureOf, RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

const KEY = new Uint8Array(32).fill(1)
const OTHER_KEY = new Uint8Array(32).fill(2)

let ca: CertificateAuthority
let otherCa: CertificateAuthority
beforeAll(() => {
  ca = new CertificateAuthority()
  otherCa = new CertificateAuthority('somebody else')
})

const keys = (key: Uint8Array, cluster = 'test'): ChannelSecurity => new KeySecurity([key], cluster)
/** Creates security with a certificate for this name, or with these certificate options. */
const tls = (options: string | CertificateOptions, by = ca): ChannelSecurity =>
  new CertificateSecurity({ ...by.issue(typeof options === 'string' ? { names: [options] } : options), ca: ca.ca })

interface Sides {
  readonly caller?: () => ChannelSecurity
  readonly callee?: () => ChannelSecurity
  readonly cluster?: string
  readonly target?: { readonly node?: string; readonly bootId?: string }
}

const EXPIRED = [-60_000, -1_000] as const
const TOMORROW = [60_000, 120_000] as const
/** A caller, or in the next line a callee, that presents this certificate to a correctly configured peer. */
const callerPresents = (...show: Parameters<typeof tls>): Sides => ({
  caller: () => tls(...show),
  callee: () => tls('callee'),
})
const calleePresents = (...show: Parameters<typeof tls>): Sides => ({
  caller: () => tls('caller'),
  callee: () => tls(...show),
})

/** Each case has the message that the caller gets and the drop reason that the callee counts. */
const REFUSALS: readonly (readonly [what: string, sides: () => Sides, says: RegExp, counts: string])[] = [
  ['wrong cluster', () => ({ cluster: 'other' }), /callee is in 'test', the caller is in 'other'/, 'wrong-cluster'],
  ['wrong node', () => ({ target: { node: 'x' } }), /this is 'callee', the caller expects 'x'/, 'wrong-node'],
  [
    'wrong boot',
    () => ({ target: { bootId: 'x' } }),
    /callee has the boot ID callee-1, the caller expects x/,
    'wrong-boot',
  ],
  [
    'wrong key',
    () => ({ caller: () => keys(KEY), callee: () => keys(OTHER_KEY) }),
    /the nodes have no key in common/,
    'tls-wrong-key',
  ],
  [
    'the key of another cluster',
    () => ({ caller: () => keys(KEY, 'other'), callee: () => keys(KEY) }),
    /the nodes have no key in common/,
    'tls-wrong-key',
  ],
  ['plaintext to keys', () => ({ callee: () => keys(KEY) }), /'keys' or 'rpc.tls'/, 'tls-plaintext'],
  ['plaintext to certificates', () => ({ callee: () => tls('callee') }), /'keys' or 'rpc.tls'/, 'tls-plaintext'],
  ['keys to plaintext', () => ({ caller: () => keys(KEY) }), /the peer does not use TLS/, 'tls-to-plaintext'],
  [
    'certificates to plaintext',
    () => ({ caller: () => tls('caller') }),
    /the peer does not use TLS/,
    'tls-to-plaintext',
  ],
  [
    'keys to certificates',
    () => ({ caller: () => keys(KEY), callee: () => tls('callee') }),
    /the peer uses certificates, but this node uses the cluster keys/,
    'tls-broken-off',
  ],
  [
    'certificates to keys',
    () => ({ caller: () => tls('caller'), callee: () => keys(KEY) }),
    /the nodes have no key in common/,
    'tls-wrong-key',
  ],
  [
    'a caller of another CA',
    () => callerPresents('caller', otherCa),
    /your certificate is not accepted here/,
    'tls-untrusted',
  ],
  [
    'a caller whose certificate has expired',
    () => callerPresents({ names: ['caller'], validMs: EXPIRED }),
    /your certificate is not valid at this time \(CERT_HAS_EXPIRED\)/,
    'tls-expired',
  ],
  [
    'a caller whose certificate is not valid yet',
    () => callerPresents({ names: ['caller'], validMs: TOMORROW }),
    /your certificate is not valid at this time \(CERT_NOT_YET_VALID\)/,
    'tls-expired',
  ],
  [
    'a caller with the certificate of another node',
    () => callerPresents({ names: ['billing', 'caller.shop'] }),
    /the certificate does not name the node 'caller' \(subject alternative names: DNS:billing, DNS:caller\.shop\)/,
    'tls-wrong-name',
  ],
  [
    'a caller with no name',
    () => callerPresents({}),
    /does not name the node 'caller' \(subject alternative names: none\)/,
    'tls-wrong-name',
  ],
  [
    'a callee of another CA',
    () => calleePresents('callee', otherCa),
    /its certificate is not accepted by this/,
    'tls-broken-off',
  ],
  [
    'a callee whose certificate has expired',
    () => calleePresents({ names: ['callee'], validMs: EXPIRED }),
    /its certificate is not valid at this time \(CERT_HAS_EXPIRED\)/,
    'tls-broken-off',
  ],
  [
    'a callee with the certificate of another node',
    () => calleePresents('billing'),
    /does not name the node 'callee'/,
    'tls-broken-off',
  ],
]

it.each(REFUSALS)('%s: both sides report the reason', async (_what, sides, expectedMessage, dropReason) => {
  const { caller, callee: ofCallee, cluster, target } = sides()
  const callee = await testbed.callee({}, 'callee', ofCallee?.())
  const security = caller?.()
  const { peers } = testbed.caller({}, { cluster, ...(security === undefined ? {} : { security }) })
  const [code, executed, message] = await failureOf(peers.attempt({ ...callee.candidate, ...target }, request('echo')))
  expect([code, executed]).toEqual(['UNREACHABLE', 'no'])
  expect(message).toMatch(expectedMessage)
  await until('the callee counted it', () => callee.server.stats().drops[dropReason] === 1)
  // A stale boot ID also occurs in healthy clusters, so it is not a fault.
  expect(callee.faults).toMatchObject(dropReason === 'wrong-boot' ? [] : [{ code: 'CALLER_REFUSED' }])
  expect(callee.dispatcher.arrived).toEqual([])
  await until('both sides have closed', () => {
    return callee.server.stats().connections.length === 0 && peers.stats().connections === 0
  })
})

describe.each([
  ['plaintext', (): undefined => undefined],
  ['keys', () => keys(KEY)],
  ['certificates', () => tls('callee')],
] as const)('a connection that has not sent its hello, with %s,', (kind, security) => {
  it('times out even if it keeps sending single bytes', async () => {
    const callee = await testbed.callee({ helloMs: 300 }, 'callee', security())
    const socket = connect(Number(callee.candidate.address.split(':')[1]), '127.0.0.1').on('error', () => {})
    // The start of a large frame or of a ClientHello, which is never completed.
    const bytes = kind === 'plaintext' ? [0xff, 0x0f, 0, 0, 1] : [0x16, 3, 1, 0x40, 0]
    const drip = setInterval(() => socket.write(Uint8Array.of(bytes.shift() ?? 0)), 40)
    try {
      await until('the connection is closed', () => socket.resume().destroyed, { within: 25_000 })
    } finally {
      clearInterval(drip)
    }
    expect(callee.server.stats().drops).toEqual({ [kind === 'plaintext' ? 'hello-timeout' : 'tls-timeout']: 1 })
    expect(callee.server.stats().connections).toEqual([])
  })

  it('is closed when it sends too many bytes', async () => {
    const limits = { helloMs: 60_000, handshakeBytesMax: 8_192 }
    const callee = await testbed.callee(limits, 'callee', security())
    const socket = connect(Number(callee.candidate.address.split(':')[1]), '127.0.0.1').on('error', () => {})
    // A frame of 5,000 bytes is too large for a hello, and a record of 16 KiB exceeds the handshake limit.
    const head = kind === 'plaintext' ? [0x88, 0x13, 0, 0] : [0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc]
    socket.write(Buffer.concat([Uint8Array.from(head), new Uint8Array(12_000)]))
    await until('the connection is closed', () => socket.resume().destroyed, { within: 25_000 })
    const reason = kind === 'plaintext' ? 'frame-too-large' : 'tls-too-long'
    expect(callee.server.stats().drops).toEqual({ [reason]: 1 })
  })

  it('is evicted when there are too many such connections', async () => {
    const callee = await testbed.callee({ anonymousConnectionsMax: 4 }, 'callee', security())
    const port = Number(callee.candidate.address.split(':')[1])
    const sockets = Array.from({ length: 10 }, () =>
      connect(port, '127.0.0.1')
        .on('error', () => {})
        .resume(),
    )
    await until('six are evicted', () => callee.server.stats().drops['too-many-connections'] === 6)
    expect(callee.server.stats().connections.length).toBeLessThanOrEqual(4)
    for (const socket of sockets) socket.destroy()
  })
})

describe.each([
  ['keys', () => keys(KEY)],
  ['certificates', () => tls('callee')],
] as const)('after a stall of this process, with %s,', (_kind, security) => {
  it.each(['destroy', 'resetAndDestroy'] as const)(
    'a caller that has abandoned its handshake causes no fault: %s',
    async (end) => {
      const callee = await testbed.callee({}, 'callee', security())
      const [host = '', port] = callee.candidate.address.split(':')
      callee.server.noteStall()
      const below = connect({ host, port: Number(port) }).on('error', () => {})
      const socket = connectTls({ ...security().clientOptions(), socket: below }).on('error', () => {})
      below.on('connect', () => setImmediate(() => below[end]()))
      await until('the callee counted it', () => Object.keys(callee.server.stats().drops).length > 0)
      expect(callee.server.stats().drops).toEqual({ 'tls-given-up': 1 })
      expect(callee.faults).toEqual([])
      socket.destroy()
    },
  )
})
