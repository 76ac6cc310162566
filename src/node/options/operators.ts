/**
 * The option `operators`, which says who may drain a node, change its keys or make it forget a member. A caller proves
 * that it is an operator with a token in a header, or with the name or URI in its certificate.
 */
import { invalidOption } from '../../base/errors.ts'
import { describe, nameProblem } from '../../base/names.ts'
import { OPERATOR_TOKEN_HEADER } from '../../base/operator-token.ts'
import { fields, type Rule, type Rules } from '../../base/options.ts'
import type { CallContext } from '../../rpc/index.ts'
import type { Control } from '../diagnostics/control.ts'
import type { NodeOptions, OperatorOptions } from './options.ts'

/** A new control method does not compile until it is classified here. */
const CHANGES_NODE: Readonly<Record<keyof Control, boolean>> = {
  drain: true,
  resume: true,
  addKey: true,
  useKey: true,
  removeKey: true,
  forget: true,
  drainState: false,
  listKeys: false,
  memberState: false,
  faults: false,
  inspect: false,
}

/** The characters of hex, base64, base64url and UUIDs. They exclude an unexpanded variable such as `${TOKEN}`. */
const TOKEN = /^[\w.~+/=-]{16,256}$/
/** A name that starts with a URI scheme names a workload. */
const URI = /^[a-z][a-z\d+.-]*:/i
const NO_OPERATORS =
  "the node has no operators: generate a token with 'openssl rand -hex 32', restart the node (or 'shoal up') with the " +
  'token in SHOAL_OPERATOR_TOKENS, and set the same variable for this command'

/** Returns true for the methods of `shoal.node` that only operators may call. */
export function needsOperator(method: string): boolean {
  return CHANGES_NODE[method as keyof Control] === true
}

/** Its messages never include a value, because tokens are secret. */
const tokenList: Rule = (value, name) => {
  if (!Array.isArray(value)) return `${name} must be an array of strings, got a value of type ${typeof value}`
  const index = value.findIndex((token) => typeof token !== 'string' || !TOKEN.test(token.trim()))
  if (index === -1) return undefined
  return (
    `token ${index + 1} of ${name} (or SHOAL_OPERATOR_TOKENS) must have 16 to 256 letters, digits or the characters ` +
    "._~+/=-, and its value is not shown because it is secret: generate a token with 'openssl rand -hex 32'"
  )
}

const nameList: Rule = (value, name) => {
  if (!Array.isArray(value)) return `${name} must be an array of certificate names, got ${describe(value)}`
  for (const each of value) {
    const problem = typeof each === 'string' && URI.test(each) ? undefined : nameProblem(each)
    if (problem !== undefined) return `each of ${name} ${problem}`
    if (each.includes('*')) return `${name} has the wildcard ${describe(each)}: list each name in full`
  }
  return undefined
}

const OPERATOR_OPTIONS: Rules<OperatorOptions> = { tokens: tokenList, names: nameList }

/** The rule for the option. A value of the wrong type is not shown, because it may be a token. */
export const operatorsRule: Rule = Object.assign(
  (value: unknown, name: string) =>
    typeof value === 'object' && value !== null && !Array.isArray(value)
      ? fields(OPERATOR_OPTIONS)(value, name)
      : `${name} must be an object such as { tokens: [token] } or { names: ['ops'] }; {} allows no other process`,
  { fields: OPERATOR_OPTIONS },
)

/** Throws INVALID_OPTION if `operators.names` is set although no caller can prove its name. */
export function checkOperatorNames({ operators, rpc }: Pick<NodeOptions, 'operators' | 'rpc'>): void {
  const name = operators?.names?.find((each) => !(rpc?.tls && URI.test(each)))
  if (name === undefined || (rpc?.tls && rpc.tls.verifyName !== false)) return
  const cause = rpc?.tls ? 'rpc.tls.verifyName is false' : 'rpc.tls is not set'
  throw invalidOption(
    `operators.names (or SHOAL_OPERATOR_NAMES) lists ${describe(name)}, but ${cause}, so any caller can claim that ` +
      'name: use certificates with verified names or URIs, or use operators.tokens instead',
  )
}

/** Returns a function that gives the reason for refusing a call to `shoal.node`, or undefined to allow the call. */
export function operatorGuard({ tokens = [], names = [] }: OperatorOptions): (call: CallContext) => string | undefined {
  const digests = tokens.map((token) => digestOf(token.trim()))
  const allowedNames = new Set(names)
  const allowedWorkloads = new Set(names.filter((name) => URI.test(name)))
  const remedies = [
    ...(tokens.length > 0 ? ['set SHOAL_OPERATOR_TOKENS to a token that the node accepts'] : []),
    ...(names.length > 0 ? ["use an operator's certificate with --name, --cert, --cert-key and --ca"] : []),
  ]
  const remedy = remedies.join(', or ') || NO_OPERATORS
  return ({ method, caller, headers }) => {
    if (!needsOperator(method)) return undefined
    // Only a call from the node itself is verified without a certificate.
    if (caller.verified && (caller.certificate === undefined || allowedNames.has(caller.node))) return undefined
    if (caller.workload !== undefined && allowedWorkloads.has(caller.workload)) return undefined
    const token = headers[OPERATOR_TOKEN_HEADER]
    if (token === undefined) return `only operators may change this node; ${remedy}`
    const digest = digestOf(token)
    const { timingSafeEqual } = process.getBuiltinModule('node:crypto')
    if (digests.some((each) => timingSafeEqual(each, digest))) return undefined
    return `the operator token was not accepted; ${remedy}`
  }
}

/** Digests have equal lengths, so the time of a comparison reveals nothing about a token. */
function digestOf(token: string): Buffer {
  return process.getBuiltinModule('node:crypto').createHash('sha256').update(token).digest()
}
