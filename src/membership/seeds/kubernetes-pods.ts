/**
 * Lists the IP addresses of the pods that match a label selector. It asks the Kubernetes API server with the service
 * account of the pod in which this process runs. Every error message includes the fix.
 */

import { isIP } from 'node:net'
import { join } from 'node:path'
import { formatHostPort } from '../../base/address.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import { messageOf } from '../../base/names.ts'
import type { ApiAccess, ApiGet, ApiResponse } from './kubernetes-client.ts'
import type { PodQuery } from './kubernetes-seed.ts'

interface Access extends ApiAccess {
  readonly namespace: string
}

/** The fields that are read from the API's `Pod`. */
interface Pod {
  readonly metadata?: { readonly deletionTimestamp?: string }
  readonly status?: {
    readonly podIP?: string
    readonly podIPs?: readonly { readonly ip?: string }[]
    readonly containerStatuses?: readonly { readonly state?: { readonly running?: object } }[]
  }
}

/** The fields that are read from a `PodList`, or from the `Status` that explains an error. */
interface Reply {
  readonly items?: readonly Pod[]
  readonly metadata?: { readonly continue?: string }
  readonly message?: string
}

/** A listing reads at most `PAGES_MAX` pages of this many pods. The remaining pods are not used as seeds. */
const PAGE_SIZE = 100
const PAGES_MAX = 50
/**
 * No further page is read once this many pods are running, because a pod takes several kilobytes and a few seeds are
 * enough. The API sorts pods by name, so all nodes get the same seeds.
 */
const ENOUGH_PODS = 32
const SERVER_MESSAGE_MAX = 300
/** A pod that has finished keeps its IP address in the API, although another pod may have that address by now. */
const NOT_FINISHED = 'status.phase!=Succeeded,status.phase!=Failed'

/**
 * Returns at least one address, or rejects. Pods that are not ready are included, because a node becomes ready only
 * after it has joined.
 */
export async function listPodAddresses(query: PodQuery, get: ApiGet): Promise<readonly string[]> {
  const access = await readAccess(query)
  const addresses = new Set<string>()
  let running = 0
  let next = ''
  for (let page = 0; page < PAGES_MAX && running < ENOUGH_PODS; page++) {
    const { items = [], metadata } = await readPage(access, query.selector, next, get)
    const pods = items.filter((pod) => pod.metadata?.deletionTimestamp === undefined)
    for (const address of pods.flatMap(addressesOf)) addresses.add(address)
    running += pods.filter(({ status }) => status?.containerStatuses?.some(({ state }) => state?.running)).length
    next = metadata?.continue ?? ''
    if (next === '') break
  }
  if (addresses.size > 0) return [...addresses]
  throw new Error(
    `no pod with an IP address matches the selector: check it with kubectl get pods -n ${access.namespace} -l '${query.selector}'`,
  )
}

function addressesOf({ status }: Pod): string[] {
  return [status?.podIP, ...(status?.podIPs ?? []).map(({ ip }) => ip)].filter(
    (ip): ip is string => typeof ip === 'string' && isIP(ip) !== 0,
  )
}

/** Reads the files for every listing, because the kubelet replaces the token before it expires. */
async function readAccess({ namespace, serviceAccountPath }: PodQuery): Promise<Access> {
  const host = process.env['KUBERNETES_SERVICE_HOST']?.replace(/^\[|\]$/g, '')
  if (host === undefined || host === '')
    throw new Error('KUBERNETES_SERVICE_HOST is not set: a k8s:// seed works only in a pod, so use another seed here')
  const read = async (name: string): Promise<string> => {
    const path = join(serviceAccountPath, name)
    try {
      return (await process.getBuiltinModule('node:fs/promises').readFile(path, 'utf8')).trim()
    } catch (error) {
      const fix = 'set automountServiceAccountToken: true for the pod, and let the user of the process read the file'
      throw new Error(`cannot read ${path} (${(error as NodeJS.ErrnoException).code}): ${fix}`)
    }
  }
  return {
    server: { host, port: Number(process.env['KUBERNETES_SERVICE_PORT'] || 443) },
    token: await read('token'),
    ca: await read('ca.crt'),
    namespace: namespace ?? (await read('namespace')),
  }
}

async function readPage(access: Access, selector: string, next: string, get: ApiGet): Promise<Reply> {
  const search = new URLSearchParams({ labelSelector: selector, fieldSelector: NOT_FINISHED, limit: `${PAGE_SIZE}` })
  if (next !== '') search.set('continue', next)
  const path = `/api/v1/namespaces/${encodeURIComponent(access.namespace)}/pods?${search}`
  const response = await get(access, path).catch((error: NodeJS.ErrnoException) => {
    const fix = /CERT|SIGNATURE|ISSUER/.test(String(error.code))
      ? "check that the service account's ca.crt belongs to this cluster"
      : 'check that the network policy allows egress to the API server'
    throw new Error(
      `the request to the Kubernetes API at ${formatHostPort(access.server)} failed (${messageOf(error)}): ${fix}`,
    )
  })
  const { status, text } = response
  // A proxy may answer with HTML, in which case only the status is reported.
  const reply: Reply = tryOrUndefined(() => JSON.parse(text)) ?? {}
  if (status === 200 && Array.isArray(reply.items)) return reply
  const message = String(reply.message ?? 'no list of pods').replace(/\p{C}/gu, ' ')
  throw new Error(
    `the Kubernetes API answered ${status} (${message.slice(0, SERVER_MESSAGE_MAX)}): ${fixFor(response, access)}`,
  )
}

function fixFor({ status, retryAfterMs }: ApiResponse, { namespace }: Access): string {
  if (retryAfterMs !== undefined)
    return `shoal waits ${Math.ceil(retryAfterMs / 1_000)} s because of Retry-After; if this continues, check the load of the API server`
  if (status === 400) return 'correct the label selector'
  if (status === 401)
    return 'the token has expired or its service account was deleted, so check that the service account exists and recreate the pod'
  if (status === 403)
    return `create a Role in the namespace ${namespace} with the verb 'list' for the resource 'pods', and a RoleBinding that grants it to the pod's service account`
  return 'check the health of the API server'
}
