/** Creates the certificates of the production profile. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CertificateAuthority } from '../../harness/certificates.ts'

/** Writes the files that `bench/peers/production.mjs` reads, and returns their folder. */
export function writeCertificates(folder: string): string {
  const authority = new CertificateAuthority()
  const files = { ca: authority.ca, ...authority.issue({ names: ['localhost'] }) }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, `${name}.pem`), text)
  return folder
}
