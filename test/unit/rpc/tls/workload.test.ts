/** Tests which URI of a certificate is its workload. */
import { X509Certificate } from 'node:crypto'
import { expect, it } from 'vitest'
import { CertificateAuthority, type CertificateOptions } from '../../../../harness/certificates.ts'
import { workloadOf } from '../../../../src/rpc/tls/workload.ts'

const ID = 'spiffe://shop.test/ops'
const root = new CertificateAuthority('root')
const issue = (options: CertificateOptions) => new X509Certificate(root.issue(options).cert)

it.each([ID, `${ID},a`, `${ID}'s`, `"${ID}"`])('reads the URI %s unchanged, beside other names', (uri) => {
  expect(workloadOf(issue({ names: ['a,b'], uris: [uri], addresses: ['::1'] }))).toBe(uri)
})

it('finds no workload if the URI is missing, malformed or one of several', () => {
  for (const uris of [[], [''], [`${ID}\0`], [`${ID}\n`], [`${ID} `], [`${ID}é`], [ID, ID], [ID, '']])
    expect(workloadOf(issue({ uris }))).toBeUndefined()
})

it('does not read a URI from a DNS name if the runtime leaves commas unescaped, as Deno does', () => {
  const name = `web, URI:${ID}`
  const certificate = Object.defineProperty(issue({ names: [name] }), 'subjectAltName', { value: `DNS:${name}` })
  expect(workloadOf(certificate)).toBeUndefined()
})
