/** Tests in real TLS handshakes that each side checks the certificate of the other. It is part of the fast suite. */
import { afterEach, describe, expect, it } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import type { RpcTlsOptions } from '../../../src/rpc/tls/certificates.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'

const HOUR_MS = 3_600_000
const root = new CertificateAuthority('root')
const testbed = new RpcTestbed()
afterEach(() => testbed.close())

describe.each(['caller', 'callee'] as const)('the certificate of a %s', (side) => {
  const names = [side]
  const verifierIdentity = root.issue({ names: [side === 'caller' ? 'callee' : 'caller'] })
  const revoked = root.issue({ names })
  const misnamed = root.issue({ names: ['other'] })

  /** Makes a call in which `side` presents the identity, and the other side has the options. */
  async function callWith(identity: Identity, options: Partial<RpcTlsOptions> = {}) {
    const presenter = new CertificateSecurity({ ...identity, ca: root.ca })
    const verifier = new CertificateSecurity({ ...verifierIdentity, ca: root.ca, crl: root.crl([revoked]), ...options })
    const callee = await testbed.callee({}, 'callee', side === 'callee' ? presenter : verifier)
    const { peers } = testbed.caller({}, { security: side === 'caller' ? presenter : verifier })
    const outcome = await peers.attempt(callee.candidate, request('echo', ['hello'])).catch((error: unknown) => error)
    return { outcome, callers: callee.dispatcher.arrived.map(({ call }) => call.caller) }
  }

  it('is accepted if it is trusted, valid and names the node', async () => {
    expect(await callWith(root.issue({ names }))).toMatchObject({ outcome: ['hello'], callers: [{ verified: true }] })
  })

  it('is refused if the intermediate CA that it presents is revoked', async () => {
    const intermediate = new CertificateAuthority('intermediate', root)
    const { cert, key } = intermediate.issue({ names })
    const identity = { cert: cert + intermediate.ca, key }
    expect(await callWith(identity)).toMatchObject({ outcome: ['hello'] })
    const { outcome, callers } = await callWith(identity, { crl: root.crl([{ cert: intermediate.ca, key: '' }]) })
    expect([outcome, callers]).toMatchObject([{ code: 'UNREACHABLE', message: expect.stringMatching(/revoked/) }, []])
  })

  it('may name another node if verifyName is false, but then proves no name', async () => {
    const callers = [{ verified: side !== 'caller' }]
    expect(await callWith(misnamed, { verifyName: false })).toMatchObject({ outcome: ['hello'], callers })
  })

  it.each([
    ['is signed by an untrusted CA', new CertificateAuthority('other').issue({ names }), /unable.to.verify/i],
    ['has expired', root.issue({ names, validMs: [-2 * HOUR_MS, -HOUR_MS] }), /has.expired/i],
    ['is not yet valid', root.issue({ names, validMs: [HOUR_MS, 2 * HOUR_MS] }), /not.yet.valid/i],
    ['is revoked', revoked, /is revoked/],
    ['names another node', misnamed, /does not name the node/],
    ['names the node in upper case', root.issue({ names: [side.toUpperCase()] }), /does not name the node/],
    ['names no node', root.issue(), /does not name the node/],
  ])('is refused before a handler runs if it %s', async (_, identity, reason) => {
    const { outcome, callers } = await callWith(identity)
    expect(callers).toEqual([])
    expect(outcome).toMatchObject({ code: 'UNREACHABLE', executed: 'no', message: expect.stringMatching(reason) })
  })
})
