/**
 * Loads a renewed certificate and key from the files in `SHOAL_TLS_*`. It polls the files by path, because a watcher
 * misses the renewal of a Kubernetes volume, which replaces a symbolic link.
 */
import { resolve } from 'node:path'
import type { Clock, Timer } from '../../base/clock.js'
import type { FaultReasons } from '../../base/fault-reasons.js'
import { createFault } from '../../base/faults.js'
import { messageOf } from '../../base/names.js'
import { builtinModule } from '../../base/platform.js'
import type { RpcTlsOptions } from '../../rpc/index.js'
import { type Environment, settingFrom } from './environment.js'
import { readSettingFile } from './setting-file.js'

const TLS_VARIABLES = { cert: 'SHOAL_TLS_CERT_FILE', key: 'SHOAL_TLS_KEY_FILE', ca: 'SHOAL_TLS_CA_FILE' } as const
const POLL_MS = 10_000
/** Limits how often the calls of a client read the files. */
const CHECK_GAP_MS = 1_000

type Part = keyof typeof TLS_VARIABLES
type Reason = FaultReasons['TLS_NOT_RENEWED']

export interface CertificateSource {
  /** The content of the files at startup. */
  readonly tls: RpcTlsOptions
  /** The absolute path of each part. A pipe has none, because reading it again would block. */
  readonly paths: Readonly<Partial<Record<Part, string>>>
}

export function certificateSource(tls: RpcTlsOptions, env: Environment): CertificateSource {
  const { statSync } = builtinModule('node:fs')
  const paths = Object.entries(TLS_VARIABLES).map(([part, name]) => [part, resolve(settingFrom(env, name) ?? '')])
  const files = paths.filter(([, path = '']) => statSync(path, { throwIfNoEntry: false })?.isFile())
  return { tls, paths: Object.fromEntries(files) }
}

interface CertificateFilesOptions {
  readonly clock: Clock
  /** Throws if the certificate cannot replace the one in use. */
  readonly renew: (tls: RpcTlsOptions) => void
  readonly onFault: (error: Error) => void
}

export class CertificateFiles {
  readonly #paths: CertificateSource['paths']
  readonly #options: CertificateFilesOptions
  /** The last problem of each kind, so that a lasting problem is reported once. */
  readonly #problems = new Map<Reason, string>()
  #inUse: RpcTlsOptions
  #timer: Timer | undefined
  /** This is wall-clock time, because monotonic time stops while a machine sleeps. */
  #checkedAt = 0

  /** Starts to poll, without keeping the process alive. */
  constructor({ tls, paths }: CertificateSource, options: CertificateFilesOptions) {
    this.#paths = paths
    this.#inUse = tls
    this.#options = options
    this.#timer = options.clock.setInterval(() => this.check(), POLL_MS)
    this.#timer.unref()
  }

  /** Never throws. A client also checks before a call, because its timers do not run while its process is frozen. */
  check(): void {
    const now = this.#options.clock.wallMs()
    if (this.#timer === undefined || Math.abs(now - this.#checkedAt) < CHECK_GAP_MS) return
    this.#checkedAt = now
    this.#attempt('unusable', 'the previous certificate stays in use', () => {
      const tls = { ...this.#inUse, cert: this.#read('cert'), key: this.#read('key') }
      if (tls.cert !== this.#inUse.cert || tls.key !== this.#inUse.key) this.#options.renew(tls)
      this.#inUse = tls
    })
    this.#attempt('ca-changed', 'the previous CAs stay in use', () => {
      if (this.#read('ca') === this.#inUse.ca) return
      throw new Error(`the file in ${TLS_VARIABLES.ca} has changed: to load it, call setTls or restart the process`)
    })
  }

  close(): void {
    this.#options.clock.clearTimer(this.#timer)
    this.#timer = undefined
  }

  #read<Name extends Part>(part: Name): RpcTlsOptions[Name] | string {
    const path = this.#paths[part]
    return path === undefined ? this.#inUse[part] : readSettingFile(TLS_VARIABLES[part], path)
  }

  #attempt(reason: Reason, outcome: string, step: () => void): void {
    try {
      step()
      this.#problems.delete(reason)
    } catch (error) {
      const message = `the files in SHOAL_TLS_* were not reloaded, and ${outcome}: ${messageOf(error, 'no reason')}`
      if (this.#problems.get(reason) === message) return
      this.#problems.set(reason, message)
      this.#options.onFault(createFault('TLS_NOT_RENEWED', reason, message))
    }
  }
}
