/**
 * Loads a renewed certificate, key, CAs and revocation lists from the files in `SHOAL_TLS_*`. It polls the files by
 * path, because a watcher misses the renewal of a Kubernetes volume, which replaces a symbolic link.
 */
import { resolve } from 'node:path'
import type { Clock } from '../../base/clock.ts'
import type { FaultReasons } from '../../base/fault-reasons.ts'
import { createFault } from '../../base/faults.ts'
import { messageOf } from '../../base/names.ts'
import type { RpcTlsOptions } from '../../rpc/index.ts'
import { type Environment, settingFrom } from './environment.ts'
import { CRL_VARIABLE, TLS_VARIABLES } from './environment-tls.ts'
import { readSettingFile } from './setting-file.ts'

const POLL_MS = 10_000

export interface CertificateSource {
  /** The content of the files at startup. */
  readonly tls: RpcTlsOptions
  /** The absolute path in each variable. */
  readonly paths: Readonly<Record<string, string>>
}

export function certificateSource(tls: RpcTlsOptions, env: Environment): CertificateSource {
  const paths = [...TLS_VARIABLES, CRL_VARIABLE].map((name) => [name, resolve(settingFrom(env, name) ?? '')])
  return { tls, paths: Object.fromEntries(paths) }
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
  const read = (name: string): string | undefined => {
    const path = paths[name] ?? ''
    const stats = process.getBuiltinModule('node:fs').statSync(path, { throwIfNoEntry: false })
    return stats?.isFile() === false ? undefined : readSettingFile(name, path)
  }
  const attempt = (reason: FaultReasons['TLS_NOT_RENEWED'], outcome: string, step: () => void): void => {
    try {
      step()
      problems.delete(outcome)
    } catch (error) {
      const message = `the files in SHOAL_TLS_* were not reloaded, and ${outcome}: ${messageOf(error, 'no reason')}`
      if (problems.get(outcome) !== message) onFault(createFault('TLS_NOT_RENEWED', reason, message))
      problems.set(outcome, message)
    }
  }
  const lastRead = new Map<string, string | undefined>()
  /**
   * Half of a bundle is a valid bundle, so a file is loaded only when two checks in a row have read the same text. It is
   * loaded with the certificate in use, because CAs that refuse that certificate would refuse the other nodes too.
   */
  const loadBundle = (part: 'ca' | 'crl', name: string): void => {
    const [previous, text] = [lastRead.get(part), read(name)]
    lastRead.set(part, text)
    if (text === undefined || text !== previous || text === inUse[part]) return
    renew({ ...inUse, [part]: text })
    inUse = { ...inUse, [part]: text }
  }
  const check = (): void => {
    const now = clock.wallMs() // Monotonic time stops while a machine sleeps.
    if (isClosed || Math.abs(now - checkedAt) < POLL_MS / 2) return
    checkedAt = now
    attempt('unusable', 'the previous certificate stays in use', () => {
      const next = {
        ...inUse,
        cert: read('SHOAL_TLS_CERT_FILE') ?? inUse.cert,
        key: read('SHOAL_TLS_KEY_FILE') ?? inUse.key,
      }
      if (next.cert !== inUse.cert || next.key !== inUse.key) renew(next)
      inUse = next
    })
    attempt('ca-changed', 'the previous CAs stay in use', () => loadBundle('ca', 'SHOAL_TLS_CA_FILE'))
    if (tls.crl !== undefined)
      attempt('unusable', 'the previous revocation lists stay in use', () => loadBundle('crl', CRL_VARIABLE))
  }
  const timer = clock.setInterval(check, POLL_MS)
  timer.unref()
  const close = (): void => {
    isClosed = true
    clock.clearTimer(timer)
  }
  return { check, close }
}
