/** The limits on unfinished TLS handshakes, and how such handshakes are reported, on in-memory connections. */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import { expect, it, onTestFinished } from 'vitest'
import { CertificateAuthority } from '../../../../harness/certificates.ts'
import { LinkedList } from '../../../../src/base/linked-list.ts'
import { CertificateSecurity } from '../../../../src/rpc/tls/certificate-security.ts'
import { type PendingConnection, SecureAcceptor } from '../../../../src/rpc/tls/secure-acceptor.ts'
import { resolveRpcLimits } from '../../../../src/rpc/wire/limits.ts'

const root = new CertificateAuthority('root')
const security = new CertificateSecurity({ ...root.issue(), ca: root.ca })
const limits = resolveRpcLimits({})

/** Accepts one connection whose handshake never finishes. */
function startHandshake() {
  let now = 0
  const refusals: string[] = []
  const pendingConnections = new LinkedList<PendingConnection>()
  const acceptor = new SecureAcceptor({
    pendingConnections,
    security,
    limits,
    steadyNow: () => now,
    onSecure: () => {},
    onRefused: ({ reason }, address) => refusals.push(`${address} ${reason}`),
  })
  const socket = Object.assign(new PassThrough(), { remoteAddress: '10.0.0.2', remotePort: 5_000, bytesRead: 0 })
  onTestFinished(() => void socket.destroy())
  acceptor.accept(socket as unknown as Socket)
  const sweepAt = (ms: number, bytesRead: number): void => {
    now = ms
    socket.bytesRead = bytesRead
    acceptor.sweep()
  }
  return { socket, refusals, pendingConnections, sweepAt }
}

it.each([
  ['time', 'tls-timeout', limits.helloMs, limits.handshakeBytesMax],
  ['size', 'tls-too-long', limits.helloMs - 1, limits.handshakeBytesMax + 1],
])('a handshake that exceeds its %s limit is closed and reported once as %s', async (_limit, reason, ms, bytes) => {
  const { socket, refusals, pendingConnections, sweepAt } = startHandshake()
  sweepAt(limits.helloMs - 1, limits.handshakeBytesMax)
  expect([socket.destroyed, pendingConnections.size]).toEqual([false, 1])
  sweepAt(ms, bytes)
  expect(socket.destroyed).toBe(true)
  await once(socket, 'close')
  expect([refusals, pendingConnections.size]).toEqual([[`10.0.0.2:5000 ${reason}`], 0])
})

it.each([
  ['without sending anything', 'tls-nothing-said', 0, 0],
  ['early in the handshake', 'tls-broken-off', 0, 100],
  ['during a slow handshake', 'tls-given-up', limits.connectMs / 2, 100],
])('a caller that disconnects %s is reported once as %s', async (_when, reason, ms, bytes) => {
  const { socket, refusals, pendingConnections, sweepAt } = startHandshake()
  sweepAt(ms, bytes)
  await once(socket.destroy(), 'close')
  sweepAt(limits.helloMs, bytes)
  expect([refusals, pendingConnections.size]).toEqual([[`10.0.0.2:5000 ${reason}`], 0])
})
