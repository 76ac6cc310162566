/** Reads the workload of a certificate, which is a URI that all replicas share, such as a SPIFFE ID. */

/**
 * Returns the only URI among the subject alternative names. Node.js quotes a name that has special characters and
 * escapes its commas, so no name can pose as two. A quoted URI is not accepted as a workload.
 */
export function workloadOf(subjectAltName: string | undefined): string | undefined {
  const [uri, second] = subjectAltName?.split(', ').filter((name) => name.startsWith('URI:')) ?? []
  if (uri === undefined || second !== undefined || uri.includes('"')) return undefined
  return uri.slice('URI:'.length)
}
