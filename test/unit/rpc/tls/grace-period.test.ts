/** Tests when the connections of revoked peers are destroyed, on a manual clock. */
import { X509Certificate } from 'node:crypto'
import { PassThrough } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { expect, it } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../../harness/certificates.ts'
import { type Clock, systemClock, type Timer } from '../../../../src/base/clock.ts'
import { CertificateSecurity } from '../../../../src/rpc/tls/certificate-security.ts'

const root = new CertificateAuthority('root')
const own = { ...root.issue(), ca: root.ca, verifyName: false }
const [first, second] = [root.issue(), root.issue()]

function connectPeers() {
  let now = 0
  const timers = new Map<Timer | undefined, { readonly at: number; readonly run: () => void }>()
  const clock: Clock = {
    ...systemClock,
    setTimeout: (run, ms) => {
      const timer: Timer = { ref: () => timer, unref: () => timer }
      timers.set(timer, { at: now + ms, run })
      return timer
    },
    clearTimer: (timer) => void timers.delete(timer),
  }
  const security = new CertificateSecurity(own, { clock })
  const sockets = [first, second].map(({ cert }) => {
    const socket = Object.assign(new PassThrough(), {
      getPeerCertificate: () => ({ raw: new X509Certificate(cert).raw }),
    })
    expect(security.verifyCallee(socket as unknown as TLSSocket, 'peer')).toBeUndefined()
    return socket.on('error', () => {})
  })
  /** Loads the list, advances the clock, and returns whether each socket is destroyed. */
  const revoke = (revoked: readonly Identity[], waitMs: number): boolean[] => {
    security.setOptions({ ...own, crl: root.crl(revoked) })
    now += waitMs
    for (const { at, run } of timers.values()) if (at <= now) run()
    return sockets.map((socket) => socket.destroyed)
  }
  return { revoke, sockets, timers }
}

it('gives each revoked peer five seconds, however often the list is reloaded', () => {
  const { revoke } = connectPeers()
  expect(revoke([first], 4_000)).toEqual([false, false])
  expect(revoke([first, second], 1_000)).toEqual([true, false])
  expect(revoke([first, second], 4_000)).toEqual([true, true])
})

it('keeps the connection of a peer whose revocation is withdrawn in time', () => {
  const { revoke } = connectPeers()
  revoke([first, second], 4_000)
  expect(revoke([second], 1_000)).toEqual([false, true])
})

it('clears the timer of a connection that closes during its grace period', () => {
  const { revoke, sockets, timers } = connectPeers()
  revoke([first, second], 0)
  sockets[0]?.emit('close')
  expect(timers.size).toBe(1)
})
