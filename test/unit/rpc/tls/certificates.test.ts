/** Tests which realistic inputs `rpc.tls` accepts, how it explains a refusal, and which peers it trusts. */
import { X509Certificate } from 'node:crypto'
import { expect, it } from 'vitest'
import { CertificateAuthority } from '../../../../harness/certificates.ts'
import { isShoalError } from '../../../../src/base/errors.ts'
import { CertificateSecurity } from '../../../../src/rpc/tls/certificate-security.ts'
import { Certificates, type RpcTlsOptions } from '../../../../src/rpc/tls/certificates.ts'

const HOUR_MS = 3_600_000
const root = new CertificateAuthority('root')
const intermediate = new CertificateAuthority('middle', root)
const own = { ...root.issue({ names: ['api-1'] }), ca: root.ca }
const below = intermediate.issue({ names: ['api-1'] })
const chain = { cert: below.cert + intermediate.ca, key: below.key, ca: root.ca }
const other = root.issue({ names: ['api-2'] })
/** A CA with the same name as `root` and a different key, which reuses serial numbers. */
const successor = new CertificateAuthority('root')
const third = root.issue({ names: ['api-1'], serial: 3 })
const thirdOfSuccessor = successor.issue({ names: ['api-2'], serial: 3 })
const withoutKeyId = { ...successor.issue({ names: ['api-1'], hasAuthorityKeyId: false }) }

function derOf(pem: string): Buffer {
  return Buffer.from(pem.replace(/-----[^-]+-----/g, ''), 'base64')
}

function refusal(change: object): string {
  try {
    new CertificateSecurity({ ...own, ...change } as unknown as RpcTlsOptions, { node: 'api-1' })
  } catch (error) {
    expect(isShoalError(error, 'INVALID_OPTION')).toBe(true)
    return (error as Error).message
  }
  return 'accepted'
}

it.each([
  ['strings', own],
  ['the bytes of files', { ...own, cert: Buffer.from(own.cert), key: Buffer.from(own.key), ca: Buffer.from(own.ca) }],
  ['Windows line ends', { ...own, cert: own.cert.replaceAll('\n', '\r\n') }],
  ['certificate and key in one file', { ...own, cert: own.key + own.cert, key: own.cert + own.key }],
  ['comments around the blocks', { ...own, cert: `Bag Attributes\n  friendlyName: api-1\n${own.cert}` }],
  ['a chain', chain],
  ['a chain as a list', { ...chain, cert: [below.cert, intermediate.ca] }],
  ['the intermediate CA in ca', { ...below, ca: [intermediate.ca, root.ca] }],
  ['a bundle with a CA that nobody needs', { ...own, ca: new CertificateAuthority('old').ca + root.ca }],
  ['a renewed CA beside its expired certificate', { ...own, ca: root.renewed([-2 * HOUR_MS, -HOUR_MS]) + root.ca }],
  ['revocation lists in one text', { ...chain, crl: root.crl() + intermediate.crl([other]) }],
  ['revocation lists as an array', { ...chain, crl: [intermediate.crl(), root.crl()] }],
  ['the list of one CA alone', { ...chain, crl: intermediate.crl() }],
  ['an expired revocation list', { ...own, crl: root.crl([], [-HOUR_MS, -1_000]) }],
  ['an old revocation list beside the new one', { ...own, crl: root.crl([], [-HOUR_MS, -1_000]) + root.crl() }],
  [
    'the list of another CA of the same name',
    { ...third, ca: root.ca + successor.ca, crl: successor.crl([thirdOfSuccessor]) },
  ],
  ['an intermediate CA alone', { ...below, ca: intermediate.ca }],
  ['an intermediate CA alone with its list', { ...below, ca: intermediate.ca, crl: intermediate.crl([other]) }],
  ['a certificate without a key identifier if its CA comes first', { ...withoutKeyId, ca: [successor.ca, root.ca] }],
  ['a certificate for servers and clients', { ...root.issue({ names: ['api-1'], uses: ['server', 'client'] }) }],
  ['the list of a retired CA beside that of a known CA', { ...own, crl: [successor.crl(), root.crl()] }],
  ['empty parts and comments in lists', { ...own, ca: ['', `# root\n${root.ca}\x1a`], crl: [root.crl(), '\n'] }],
  ['a wildcard for the domain', { ...root.issue({ names: ['api-1', '*.shop'] }) }],
] as const)('accepts %s', (_what, options) => {
  expect(refusal(options)).toBe('accepted')
})

const wrong: readonly [string, object, string | RegExp][] = [
  ['an empty text', { cert: '' }, 'cert is empty'],
  ['an empty key', { key: Buffer.alloc(0) }, 'key is empty'],
  ['an empty CA', { ca: ' \n' }, 'ca is empty'],
  ['no CA', { ca: [] }, 'ca is empty'],
  ['an empty revocation list', { crl: '' }, 'crl is empty'],
  ['a path', { cert: '/etc/tls/tls.crt' }, /cert is not PEM text: if it is a path, pass the contents of the file/],
  ['a path as ca', { ca: '/etc/tls/ca.crt' }, /ca is not PEM text: if it is a path/],
  ['a path as key', { key: './node-key.pem' }, /key is not PEM text: if it is a path/],
  ['DER', { cert: derOf(own.cert) }, /cert is DER, not PEM/],
  ['a CA as DER', { ca: derOf(root.ca) }, /ca is DER, not PEM/],
  ['PEM in base64, as Kubernetes prints it', { cert: btoa(own.cert) }, /cert is base64-encoded PEM/],
  ['escaped line breaks', { key: own.key.replaceAll('\n', '\\n') }, /key contains a literal '\\n'/],
  [
    'a key in place of the certificate',
    { cert: own.key },
    'cert must contain a CERTIFICATE, but contains a PRIVATE KEY',
  ],
  [
    'a certificate in place of the key',
    { key: own.cert },
    /key must contain a PRIVATE KEY, but contains a CERTIFICATE/,
  ],
  ['an indented certificate', { cert: own.cert.replace(/^/gm, '  ') }, 'cert is indented'],
  ['an indented key', { key: own.key.replace(/^/gm, '\t') }, 'key is indented'],
  ['a CA on one line', { ca: root.ca.replaceAll('\n', ' ') }, 'ca is on one line'],
  ['a key without line breaks', { key: own.key.replaceAll('\n', '') }, 'key is on one line'],
  ['bare carriage returns in a key', { key: own.key.replaceAll('\n', '\r') }, 'key has carriage returns'],
  ['bare carriage returns in a CA', { ca: root.ca.replaceAll('\n', '\r') }, 'ca has carriage returns'],
  ['a number', { ca: 7 }, 'ca must be PEM text'],
  ['the key of another certificate', { key: other.key }, 'key does not belong to cert'],
  ['the intermediate certificate first', { ...chain, cert: intermediate.ca + below.cert }, 'must come first'],
  [
    'no intermediate certificate',
    { ...chain, cert: below.cert },
    /issued by 'CN=middle', which is not among the CAs in ca .*'CN=root'/,
  ],
  ['another CA', { ca: new CertificateAuthority('new').ca }, /cert was issued by .* not among the CAs in ca/],
  ['its own certificate as ca', { ca: own.cert }, 'ca contains only node certificates'],
  ['an expired certificate', root.issue({ names: ['api-1'], validMs: [-HOUR_MS, -1_000] }), /cert expired on .*renew/],
  [
    'a certificate that is not valid yet',
    root.issue({ names: ['api-1'], validMs: [HOUR_MS, 2 * HOUR_MS] }),
    /not valid before .*clock/,
  ],
  [
    'the certificate of another node',
    other,
    /for another node: .*'api-1' \(subject alternative names: DNS:api-2\); issue one .*DNS:api-1/,
  ],
  ['a server-only certificate', root.issue({ names: ['api-1'], uses: ['server'] }), /not be used for clientAuth/],
  ['a client-only certificate', root.issue({ names: ['api-1'], uses: ['client'] }), /not be used for serverAuth/],
  ['a revoked certificate', { crl: root.crl([own]) }, 'cert is revoked by crl'],
  [
    'a revoked certificate beside the list of a CA with the same name',
    { ...third, crl: successor.crl([thirdOfSuccessor]) + root.crl([third]) },
    'revoked',
  ],
  [
    'a certificate from a revoked intermediate CA',
    { ...chain, crl: root.crl([{ cert: intermediate.ca, key: '' }]) },
    /'CN=middle' is revoked/,
  ],
  [
    'a certificate whose issuer is ambiguous',
    { ...withoutKeyId, ca: [root.ca, successor.ca] },
    /which of the CAs .*KeyIdentifier/,
  ],
  ['a damaged list', { crl: root.crl().replace(/\n.{20}/, '\n') }, /crl|CRL/],
  ['only the list of an unknown CA', { crl: intermediate.crl() }, /crl would revoke nothing.*'CN=root'/],
  ['only the list of an unknown CA with a known name', { crl: successor.crl() }, 'crl would revoke nothing'],
  ['a list as DER beside one as PEM', { crl: ['', root.crl(), derOf(root.crl())] }, 'crl[2] is DER'],
  ['a path beside a CA', { ca: [root.ca, '/etc/tls/next.crt'] }, 'ca[1] is not PEM text'],
  ['a part with only a comment', { ca: [root.ca, '# next\n'] }, 'ca[1] contains no CERTIFICATE'],
  ['a chain that is cut off', { cert: own.cert + intermediate.ca.slice(0, 200) }, /cert contains a .* cut off/],
  ['a list without its end', { crl: root.crl().slice(0, 100) + root.crl() }, /crl contains a .* cut off/],
  ['a list without its start', { crl: root.crl() + root.crl().slice(100) }, /crl contains a .* cut off/],
  ['a list with another label', { crl: root.crl() + root.crl().replaceAll('X509 ', '') }, 'wrongly labelled'],
  ['DER appended to PEM', { crl: Buffer.concat([Buffer.from(root.crl()), derOf(root.crl())]) }, 'crl mixes PEM'],
  ['UTF-16 appended to PEM', { ca: root.ca + Buffer.from(successor.ca, 'utf16le') }, 'ca mixes PEM'],
  ['base64 appended to PEM', { crl: root.crl() + btoa(root.crl()) }, 'crl mixes PEM'],
]
it.each(wrong)('refuses %s', (_what, change, words) => {
  const message = refusal(change)
  expect(message).toMatch(/^rpc\.tls cannot be used: /)
  expect(message).toMatch(words)
  for (const secret of ['node-key', own.key.slice(40, 60)]) expect(message).not.toContain(secret)
})

it('says what is missing to read an encrypted key', async () => {
  const { createPrivateKey } = await import('node:crypto')
  const key = createPrivateKey(own.key).export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'x' })
  expect(refusal({ key })).toContain('key is encrypted: set passphrase')
  expect(refusal({ key, passphrase: 'y' })).toContain('key, with this passphrase, cannot be read')
  expect(refusal({ key, passphrase: 'x' })).toBe('accepted')
})

it('refuses a numeric passphrase without repeating it', () => {
  const message = refusal({ passphrase: 918273 as never })
  expect(message).toContain('passphrase must be a string')
  expect(message).not.toContain('918273')
})

it('does not check the name if verifyName is false', () => {
  expect(refusal({ ...other, verifyName: false })).toBe('accepted')
})

it('terminates on many certificates that have all signed each other', () => {
  const other = new CertificateAuthority('other')
  const signed = (one: CertificateAuthority, by: CertificateAuthority): string => one.renewed([-HOUR_MS, HOUR_MS], by)
  const circle = Array.from({ length: 15 }, () => signed(intermediate, other) + signed(other, intermediate))
  expect(refusal({ ...chain, cert: below.cert + circle.join('') })).toMatch(/not among the CAs in ca/)
})

it('ignores a CA certificate whose public key cannot be read', () => {
  const der = derOf(root.ca)
  const curve = Buffer.from('2a8648ce3d030107', 'hex')
  der.write('7f', der.indexOf(curve) + curve.length - 1, 'hex')
  const strange = `-----BEGIN CERTIFICATE-----\n${der.toString('base64')}\n-----END CERTIFICATE-----\n`
  expect(refusal({ ca: strange })).toMatch(/not among the CAs in ca/)
  expect(refusal({ ca: strange + root.ca })).toBe('accepted')
})

it.each<[string, boolean, Partial<RpcTlsOptions>]>([
  ['there is no revocation list', true, {}],
  ['only another certificate is revoked', true, { crl: intermediate.crl([other]) }],
  ['a CA that did not issue it lists its serial number', true, { crl: root.crl([below]) }],
  ['it is revoked', false, { crl: intermediate.crl([below]) }],
  ['an expired list revokes it', false, { crl: intermediate.crl([below], [-HOUR_MS, -1_000]) }],
  ['its intermediate CA is revoked', false, { crl: root.crl([{ cert: intermediate.ca, key: '' }]) }],
  ['its CA has been replaced', false, { ca: successor.ca }],
])('still trusts the certificate of a peer if %s: %s', (_what, isTrusted, change) => {
  const certificates = new Certificates({ ...own, ca: [root.ca, intermediate.ca], ...change })
  expect(certificates.trusts(new X509Certificate(below.cert), Date.now())).toBe(isTrusted)
})

it('trusts the certificate of a peer only during its validity period', () => {
  const peer = new X509Certificate(root.issue({ validMs: [-60_000, 60_000] }).cert)
  const [from, to] = [Date.parse(peer.validFrom), Date.parse(peer.validTo)]
  const certificates = new Certificates(own)
  expect([from - 1, from, to, to + 1].map((now) => certificates.trusts(peer, now))).toEqual([false, true, true, false])
})

it('treats a certificate whose serial number cannot be read as revoked, unless there is no revocation list', () => {
  // OpenSSL also accepts BER, in which the signed part may end with two zero bytes instead of stating its length.
  const der = derOf(root.issue({ names: ['a-name-that-makes-the-length-take-two-bytes'] }).cert)
  const end = 8 + der.readUInt16BE(6)
  const signed = Buffer.of(0x30, 0x80, ...der.subarray(8, end), 0, 0)
  const peer = new X509Certificate(Buffer.concat([der.subarray(0, 4), signed, der.subarray(end)]))
  expect(new Certificates({ ...own, crl: root.crl() }).isRevoked(peer)).toBe(true)
  expect(new Certificates(own).isRevoked(peer)).toBe(false)
})

it('keeps the lists in use if new lists are from an unknown CA, but lets their own CA be removed', () => {
  const crl = root.crl([other])
  const security = new CertificateSecurity({ ...own, crl })
  expect(() => security.setOptions({ ...own, crl: successor.crl() })).toThrow('crl would revoke nothing')
  expect(security.crl).toBe(crl)
  expect(() => security.setOptions({ ...thirdOfSuccessor, ca: successor.ca, crl })).not.toThrow()
})

it('accepts a private key beside its public key', async () => {
  const { createPublicKey } = await import('node:crypto')
  const key = own.key + createPublicKey(own.key).export({ type: 'spki', format: 'pem' })
  expect(refusal({ key })).toBe('accepted')
})
