/**
 * What the nodes of one process share through its environment: the warnings about unknown variables, and the name in
 * `SHOAL_NAME`, which only one open node of a cluster can have.
 */
import { invalidOption, isShoalError } from '../../base/errors.ts'
import { type Environment, settingFrom } from './environment.ts'
import { NODE_VARIABLES, unknownVariables } from './known-variables.ts'

const warned = new Set<string>()
/** The cluster and name of each open node that has its name from `SHOAL_NAME`. */
const takenNames = new Set<string>()

export function warnOfUnknownVariables(env: Environment): void {
  for (const message of unknownVariables(env)) warnOfVariable(message)
}

/** Warns if a node's only certificate is in the variables of the CLI, which the node does not read. */
export function warnOfUnusedCertificate(env: Environment, hasTlsOption: boolean): void {
  if (hasTlsOption || !env['SHOAL_CERT'] || env['SHOAL_TLS_CERT_FILE'] !== undefined) return
  warnOfVariable(
    'only the CLI reads SHOAL_CERT, so this node uses no certificate: set SHOAL_TLS_CERT_FILE, SHOAL_TLS_KEY_FILE and SHOAL_TLS_CA_FILE',
  )
}

/** Emits each warning once per process. */
function warnOfVariable(message: string): void {
  if (!warned.has(message)) process.emitWarning(message, { code: 'SHOAL_UNKNOWN_VARIABLE' })
  warned.add(message)
}

/**
 * Adds the names of the variables to an INVALID_OPTION error, because the option may come from one of them. It also
 * repeats the warnings, which Node.js does not print if the error ends the process.
 */
export function explainWithVariables(error: unknown, env: Environment): unknown {
  if (!isShoalError(error, 'INVALID_OPTION')) return error
  const names = NODE_VARIABLES.filter((name) => env[name] !== undefined)
  const notes = [...(names.length === 0 ? [] : [`the environment sets ${names.join(', ')}`]), ...unknownVariables(env)]
  return notes.length === 0 ? error : invalidOption(`${error.message} (${notes.join('; ')})`)
}

export function isNameTaken(cluster: string, name: string): boolean {
  return takenNames.has(JSON.stringify([cluster, name]))
}

/** Marks a node's name as taken if it is the name in `SHOAL_NAME`. Returns a function that frees the name. */
export function takeName(cluster: string, name: string, env: Environment): () => void {
  if (name !== settingFrom(env, 'SHOAL_NAME') || isNameTaken(cluster, name)) return () => {}
  const key = JSON.stringify([cluster, name])
  takenNames.add(key)
  return () => void takenNames.delete(key)
}

/**
 * The variables that apply to a node of the CLI. The other variables describe the application's own node, such as
 * its name and ports.
 */
export function sharedVariables(): Environment {
  const { SHOAL_KEYS, SHOAL_ZONE, SHOAL_ADVERTISE, SHOAL_RPC_ADVERTISE } = process.env
  return { SHOAL_KEYS, SHOAL_ZONE, SHOAL_ADVERTISE, SHOAL_RPC_ADVERTISE }
}
