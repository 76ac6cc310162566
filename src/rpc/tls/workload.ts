/** Reads the workload of a certificate, which is a URI that all replicas share, such as a SPIFFE ID. */
import { type DerElement, parseDer, parseSequence } from './der.ts'

const TAG = { extensions: 0xa3, uri: 0x86 }
const ALT_NAMES_OID = '551d11'
const VISIBLE_ASCII = /^[!-~]+$/

/** Returns the only URI among the subject alternative names. */
export function workloadOf({ raw }: { readonly raw: Uint8Array }): string | undefined {
  const [uri, second] = altNamesOf(raw).filter(({ tag }) => tag === TAG.uri)
  if (uri === undefined || second !== undefined) return undefined
  const text = Buffer.from(uri.body).toString('latin1')
  return VISIBLE_ASCII.test(text) ? text : undefined
}

/** Reads the DER, because Deno does not escape commas in `subjectAltName`, so a DNS name could pose as a URI there. */
function altNamesOf(raw: Uint8Array): DerElement[] {
  try {
    const [signed] = parseSequence(raw)
    const extensions = parseDer(signed?.body).find(({ tag }) => tag === TAG.extensions)
    const altNames = parseSequence(extensions?.body)
      .map(({ body }) => parseDer(body))
      .find(([id]) => id?.body.toHex() === ALT_NAMES_OID)
    return parseSequence(altNames?.at(-1)?.body)
  } catch {
    return []
  }
}
