/**
 * Loads a renewed certificate and key from the files in `SHOAL_TLS_*`. It polls the files by path, because a watcher
 * misses the renewal of a Kubernetes volume, which replaces a symbolic link.
 */
import { resolve } from 'node:path'
import type { Clock } from '../../base/clock.js'
import type { FaultReasons } from '../../base/fault-reasons.js'
import { createFault } from '../../base/faults.js'
import { messageOf } from '../../base/names.js'
import { builtinModule } from '../../base/platform.js'
import type { RpcTlsOptions } from '../../rpc/index.js'
import { type Environment, settingFrom } from './environment.js'
import { TLS_VARIABLES } from './environment-options.js'
import { readSettingFile } from './setting-file.js'

const POLL_MS = 10_000

export interface CertificateSource {
  /** The content of the files at startup. */
  readonly tls: RpcTlsOptions
  /** The absolute path in each variable. */
  readonly paths: Readonly<Record<string, string>>
}

export function certificateSource(tls: RpcTlsOptions, env: Environment): CertificateSource {
  return { tls, paths: Object.fromEntries(TLS_VARIABLES.map((name) => [name, resolve(settingFrom(env, name) ?? '')])) }
}

/**
 * Polls without keeping the process alive. `renew` must throw if the certificate cannot replace the one in use. A client
 * also calls `check` before a call, because its timers do not run while its process is frozen.
 */
export function pollCertificates(
  { tls, paths }: CertificateSource,
  clock: Clock,
  renew: (tls: RpcTlsOptions) => void,
  onFault: (error: Error) => void,
): { check(): void; close(): void } {
  /** The last problem of each kind, so that a lasting problem is reported once. */
  const problems = new Map<string, string>()
  let inUse = tls
  let checkedAt = 0
  let isClosed = false
  /** Returns undefined for a pipe, because reading it again would block. */
  const read = (name: (typeof TLS_VARIABLES)[number]): string | undefined => {
    const path = paths[name] ?? ''
    const stats = builtinModule('node:fs').statSync(path, { throwIfNoEntry: false })
    return stats?.isFile() === false ? undefined : readSettingFile(name, path)
  }
  const attempt = (reason: FaultReasons['TLS_NOT_RENEWED'], outcome: string, step: () => void): void => {
    try {
      step()
      problems.delete(reason)
    } catch (error) {
      const message = `the files in SHOAL_TLS_* were not reloaded, and ${outcome}: ${messageOf(error, 'no reason')}`
      if (problems.get(reason) !== message) onFault(createFault('TLS_NOT_RENEWED', reason, message))
      problems.set(reason, message)
    }
  }
  const check = (): void => {
    const now = clock.wallMs() // Monotonic time stops while a machine sleeps.
    if (isClosed || Math.abs(now - checkedAt) < POLL_MS / 2) return
    checkedAt = now
    attempt('unusable', 'the previous certificate stays in use', () => {
      const next = {
        ...tls,
        cert: read('SHOAL_TLS_CERT_FILE') ?? inUse.cert,
        key: read('SHOAL_TLS_KEY_FILE') ?? inUse.key,
      }
      if (next.cert !== inUse.cert || next.key !== inUse.key) renew(next)
      inUse = next
    })
    attempt('ca-changed', 'the previous CAs stay in use', () => {
      if ((read('SHOAL_TLS_CA_FILE') ?? tls.ca) !== tls.ca)
        throw new Error('the file in SHOAL_TLS_CA_FILE has changed: to load it, call setTls or restart the process')
    })
  }
  const timer = clock.setInterval(check, POLL_MS)
  timer.unref()
  const close = (): void => {
    isClosed = true
    clock.clearTimer(timer)
  }
  return { check, close }
}
