/** The syntax of a seed that selects Kubernetes pods by their labels. The API is queried in `kubernetes-pods.ts`. */

/** Which pods to list, and with which credentials. */
export interface PodQuery {
  /** A label selector, as for `kubectl get pods -l`. */
  readonly selector: string
  /** Default: the namespace of the service account. */
  readonly namespace: string | undefined
  /** The directory with the files `token`, `ca.crt` and `namespace`. */
  readonly serviceAccountPath: string
}

export const KUBERNETES_PREFIX = 'k8s://'
const SERVICE_ACCOUNT_PATH = '/var/run/secrets/kubernetes.io/serviceaccount'

/** One part of a label selector: `key`, `!key`, `key=value`, `key!=value`, `key in (a, b)` or `key notin (a, b)`. */
export const REQUIREMENT: string = String.raw`!?[\w./-]+(?:[ \t]*(?:==?|!=)[ \t]*[\w.-]*|[ \t]+(?:not)?in[ \t]*\([\w., -]*\))?`
const FORM = new RegExp(String.raw`^(${REQUIREMENT}(?:[ \t]*,[ \t]*${REQUIREMENT})*)(?::(\d{1,5}))?(?:\?(.*))?$`)
/** A namespace is a DNS label. It becomes part of the request's path. */
const NAMESPACE = /^[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?$/

/** Parses the text after `k8s://`. Returns a string that describes the problem if the text is invalid. */
export function parseKubernetesSeed(text: string): { readonly query: PodQuery; readonly port?: number } | string {
  const [, selector, port, search = ''] = FORM.exec(text) ?? []
  if (selector === undefined) return 'has no valid label selector, as in k8s://app=shop,tier=api:7946?namespace=prod'
  const parameters = new URLSearchParams(search)
  const unknown = parameters.keys().find((name) => name !== 'namespace' && name !== 'serviceAccountPath')
  if (unknown !== undefined) return `has the parameter '${unknown}', but only namespace and serviceAccountPath exist`
  const namespace = parameters.get('namespace') ?? undefined
  if (namespace !== undefined && !NAMESPACE.test(namespace))
    return 'has an invalid namespace, which must consist of 1 to 63 lowercase letters, digits and hyphens'
  const query = {
    selector,
    namespace,
    serviceAccountPath: parameters.get('serviceAccountPath') ?? SERVICE_ACCOUNT_PATH,
  }
  return port === undefined ? { query } : { query, port: Number(port) }
}
