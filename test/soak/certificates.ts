/** The certificate files of the soak's processes, which are renewed while the processes run. */
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CertificateAuthority } from '../../harness/certificates.ts'
import type { RpcNodeOptions } from '../../src/index.ts'

const DAY_MS = 86_400_000

export class Certificates {
  readonly #authority = new CertificateAuthority()
  readonly #ca = this.#authority.renewed([-DAY_MS, 365 * DAY_MS])
  readonly #folder: string
  #issued = 0

  constructor(folder: string) {
    this.#folder = folder
  }

  /**
   * Issues or renews the certificate of a node, and returns assignments of the variables for its files. As in a Kubernetes
   * volume, a symbolic link switches all files at once.
   */
  install(name: string): string[] {
    const [link, files] = [join(this.#folder, `tls-${name}`), join(this.#folder, `tls-${name}-${++this.#issued}`)]
    mkdirSync(files)
    for (const [file, text] of Object.entries(this.issue(name))) writeFileSync(join(files, file), text as string)
    symlinkSync(files, `${link}.new`)
    renameSync(`${link}.new`, link)
    return ['cert', 'key', 'ca'].map((file) => `SHOAL_TLS_${file.toUpperCase()}_FILE=${join(link, file)}`)
  }

  issue(name: string): NonNullable<RpcNodeOptions['tls']> {
    return { ...this.#authority.issue({ names: [name], validMs: [-DAY_MS, 90 * DAY_MS] }), ca: this.#ca }
  }
}
