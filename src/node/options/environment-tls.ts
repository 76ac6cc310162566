/** Reads the certificates from the environment. The CLI loads this file at startup, so it must not import the node. */
import { invalidOption } from '../../base/errors.ts'
import { type Environment, flagFrom, optionalText, settingFrom } from './environment.ts'
import type { RpcNodeOptions } from './options.ts'
import { readSettingFile } from './setting-file.ts'

export const TLS_VARIABLES = ['SHOAL_TLS_CERT_FILE', 'SHOAL_TLS_KEY_FILE', 'SHOAL_TLS_CA_FILE'] as const
export const CRL_VARIABLE = 'SHOAL_TLS_CRL_FILE'

export function tlsFrom(env: Environment): RpcNodeOptions['tls'] {
  if (TLS_VARIABLES.every((name) => env[name] === undefined)) return undefined
  const read = (name: string): string => {
    const path = optionalText(env, name)
    if (path !== undefined) return readSettingFile(name, path)
    throw invalidOption(`${name} is missing or empty: set all of ${TLS_VARIABLES.join(', ')}, or remove them all`)
  }
  const files = { cert: read('SHOAL_TLS_CERT_FILE'), key: read('SHOAL_TLS_KEY_FILE'), ca: read('SHOAL_TLS_CA_FILE') }
  return { ...files, ...peerChecksFrom(env) }
}

/** Throws INVALID_OPTION if the variable names a revocation list, but the resolved option `tls` has no list. */
export function checkRevocationList(env: Environment, tls: RpcNodeOptions['tls']): void {
  if (tls?.crl !== undefined || optionalText(env, CRL_VARIABLE) === undefined) return
  const problem =
    tls === undefined
      ? `has no effect without certificates: set ${TLS_VARIABLES.join(', ')}`
      : 'does not apply to the option rpc.tls: pass the list as rpc.tls.crl'
  throw invalidOption(`${CRL_VARIABLE} ${problem}, or remove ${CRL_VARIABLE}`)
}

/** Reads how the certificates of other nodes are checked. The CLI applies these variables to its own certificate too. */
export function peerChecksFrom(env: Environment): { readonly crl?: string; readonly verifyName?: false } {
  const path = settingFrom(env, CRL_VARIABLE)
  if (path === '')
    throw invalidOption(`${CRL_VARIABLE} is empty: give it a value, or remove the variable to use no revocation list`)
  return {
    ...(path === undefined ? {} : { crl: readSettingFile(CRL_VARIABLE, path) }),
    ...(flagFrom(env, 'SHOAL_TLS_VERIFY_NAME') === false ? { verifyName: false } : {}),
  }
}
