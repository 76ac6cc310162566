/** Tests that a call to a malformed address, as another node might advertise it, fails like a call to a dead node. */
import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import { KeySecurity } from '../../../src/rpc/tls/key-security.ts'
import { failureOf, RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

const authority = new CertificateAuthority()
const securities = {
  plaintext: undefined,
  keys: new KeySecurity([new Uint8Array(32)], 'test'),
  certificates: new CertificateSecurity({ ...authority.issue({ names: ['caller'] }), ca: authority.ca }),
}

/** None of these is a host name for which the resolver would send a query. */
const ODD = [
  '127.0.0.1\0b:1',
  '\0:1',
  '..:1',
  `${'x'.repeat(300)}:1`,
  '[::1%25lo]:1',
  '127.0.0.1:0',
  '127.0.0.1:99999',
  ':1',
  '',
]

it.each(Object.entries(securities))(
  'calls to malformed addresses fail without being executed, with %s',
  async (_kind, security) => {
    const { peers } = testbed.caller({}, security === undefined ? {} : { security })
    const calls = ODD.map(async (address, index) => {
      const candidate = { node: `n${index}`, bootId: '', address, local: false }
      const [code, executed] = await failureOf(
        peers.attempt(candidate, request('echo', [], { deadlineAt: performance.now() + 3_000 })),
      )
      return [address, ['UNREACHABLE', 'DEADLINE_EXCEEDED'].includes(code ?? ''), executed]
    })
    expect(await Promise.all(calls)).toEqual(ODD.map((address) => [address, true, 'no']))
  },
  20_000,
)
