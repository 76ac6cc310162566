/**
 * Seeds from a real Kubernetes API server with RBAC. The pods are only objects in the API. Those that a node contacts
 * have the loopback address and the port of a node in this process.
 */
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority } from '../../harness/certificates.ts'
import { systemClock } from '../../src/base/clock.ts'
import { createNode, type ShoalNode } from '../../src/index.ts'
import { KubernetesClient } from '../../src/membership/seeds/kubernetes-client.ts'
import { listPodAddresses } from '../../src/membership/seeds/kubernetes-pods.ts'
import { recordingScreen } from '../support/cli/recording-screen.ts'
import { runCli } from '../support/cli/run-cli.ts'
import { parseDeployFile } from '../support/docs/deployment-files.ts'
import { KubernetesApi, type KubernetesObject, kubernetesMissing } from '../support/network/kubernetes-api.ts'
import { v6Missing } from '../support/network/test-resolver.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { temporaryFolder } from '../support/temporary-file.ts'
import { until } from '../support/until.ts'

const missing = kubernetesMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the tests of Kubernetes seeds are skipped: ${missing}\n\n`)

/** The service account, Role and RoleBinding that the guide tells users to create. */
const [account, ...permissions] = parseDeployFile('kubernetes/seed-permissions.yaml')

describe.skipIf(missing !== undefined)('a k8s:// seed', () => {
  const nodes = new TestNodes()
  let api: KubernetesApi
  let folder: string
  let namespace: string
  let namespaces = 0

  beforeAll(async () => {
    api = await KubernetesApi.start()
  })
  afterAll(() => api?.stop())

  /** Each test runs as if in a pod of a new namespace, whose service account has no permissions yet. */
  beforeEach(async () => {
    namespace = `shop-${++namespaces}`
    folder = temporaryFolder()
    await api.createNamespace(namespace)
    await create(account)
    const tokens = `/api/v1/namespaces/${namespace}/serviceaccounts/${account.metadata.name}/token`
    const { token } = (await api.must('POST', tokens, { spec: {} })).status
    for (const [name, text] of Object.entries({ token, namespace, 'ca.crt': api.ca }))
      writeFileSync(join(folder, name), text)
    vi.stubEnv('KUBERNETES_SERVICE_HOST', '127.0.0.1')
    vi.stubEnv('KUBERNETES_SERVICE_PORT', `${api.port}`)
  })
  afterEach(async () => {
    await nodes.close()
    vi.unstubAllEnvs()
  })

  async function create(manifest: KubernetesObject, inNamespace = namespace): Promise<void> {
    expect(await api.create(manifest, inNamespace)).toMatchObject({ status: 201 })
  }

  /** Resolves once the authorizer, which has a cache, knows the new RoleBinding. */
  async function grant(inNamespace = namespace): Promise<void> {
    const [role, binding] = permissions
    await create(role, inNamespace)
    await create(
      inNamespace === namespace ? binding : { ...binding, subjects: [{ ...binding.subjects[0], namespace }] },
      inNamespace,
    )
    const isAllowed = () => list('app=none', inNamespace).catch(({ message }) => !message.includes('403'))
    await until('the service account may list pods', isAllowed, { every: 50 })
  }

  /** Creates a pod, and sets its status as a kubelet would. */
  async function addPod(name: string, ips: readonly string[], given: KubernetesObject = {}): Promise<void> {
    const { phase = 'Running', inNamespace = namespace, ...metadata } = given
    const spec = { containers: [{ name: 'app', image: 'shop' }] }
    await create(
      { apiVersion: 'v1', kind: 'Pod', metadata: { name, labels: { app: 'shop' }, ...metadata }, spec },
      inNamespace,
    )
    if (ips.length === 0) return
    const containerStatuses = phase === 'Running' ? [{ name: 'app', ready: false, state: { running: {} } }] : []
    const status = { phase, podIP: ips[0], podIPs: ips.map((ip) => ({ ip })), containerStatuses }
    await api.must(
      'PATCH',
      `/api/v1/namespaces/${inNamespace}/pods/${name}/status`,
      { status },
      'application/merge-patch+json',
    )
  }

  function list(selector = 'app=shop', inNamespace?: string): Promise<readonly string[]> {
    const query = { selector, namespace: inNamespace, serviceAccountPath: folder }
    return new KubernetesClient(systemClock).withDeadline((get) => listPodAddresses(query, get))
  }

  function seedFor({ address }: ShoalNode, selector = 'app=shop'): string {
    return `k8s://${selector}:${address.split(':')[1]}?serviceAccountPath=${folder}`
  }

  /** Puts a TCP server in the place of the API server, until the test ends. */
  async function replaceServer(host: string, onSocket: (socket: Socket) => void): Promise<Server> {
    const server = createServer((socket) => onSocket(socket.on('error', () => {}))).listen(0, host)
    await once(server, 'listening')
    onTestFinished(() => void server.close())
    vi.stubEnv('KUBERNETES_SERVICE_HOST', host)
    vi.stubEnv('KUBERNETES_SERVICE_PORT', `${(server.address() as AddressInfo).port}`)
    return server
  }

  function forward(socket: Socket): void {
    socket.pipe(connect(api.port, '127.0.0.1').on('error', () => socket.destroy())).pipe(socket)
  }

  it('in SHOAL_SEEDS leads a node and the CLI to the cluster', async () => {
    await grant()
    await addPod('first', ['127.0.0.1'], { labels: { app: 'shop', tier: 'api' } })
    const SHOAL_SEEDS = seedFor(await nodes.start('first'), 'app=shop,tier in (api, worker)')
    vi.stubEnv('SHOAL_SEEDS', SHOAL_SEEDS)
    const second = await createNode({ cluster: nodes.cluster, name: 'second', bind: '127.0.0.1:0' })
    onTestFinished(() => second.close())
    await until('the second node has joined', () => second.members().length === 2 && second.health().ready)
    const screen = recordingScreen()
    await runCli(['members'], { SHOAL_SEEDS, SHOAL_CLUSTER: nodes.cluster }, screen)
    expect(screen.printed.join('\n')).toContain('first')
  })

  it('without a Role keeps the node unready with the fix, until the Role exists', async () => {
    await addPod('first', ['127.0.0.1'])
    const node = await nodes.start('second', { seeds: [seedFor(await nodes.start('first'))] })
    const fault = await new Promise<Error>((resolve) =>
      node.on('fault', (error) => 'code' in error && error.code === 'JOIN_FAILED' && resolve(error)),
    )
    const why = new RegExp(`403 .*system:serviceaccount:${namespace}:shop.*create a Role in the namespace ${namespace}`)
    expect(fault.message).toMatch(why)
    expect(node.health()).toMatchObject({ ready: false, cluster: { why: expect.stringMatching(why) } })
    await grant()
    await until('the node has joined', () => node.members().length === 2 && node.health().ready)
  })

  it('includes pods that are not ready, but not those that are terminating, finished, without an IP or unrelated', async () => {
    await grant()
    await addPod('dual-stack', ['127.1.0.1', 'fd00::1'])
    await addPod('starting', ['127.1.0.2'], { phase: 'Pending' })
    await addPod('unscheduled', [])
    await addPod('succeeded', ['127.1.0.3'], { phase: 'Succeeded' })
    await addPod('evicted', ['127.1.0.4'], { phase: 'Failed' })
    await addPod('unrelated', ['127.1.0.5'], { labels: { app: 'blog' } })
    await addPod('terminating', ['127.1.0.6'], { finalizers: ['example.com/hold'] })
    await api.must('DELETE', `/api/v1/namespaces/${namespace}/pods/terminating`)
    expect(await list()).toEqual(['127.1.0.1', 'fd00::1', '127.1.0.2'])
  })

  it('reads further pages of a long list only until it has enough running pods', async () => {
    await grant()
    // The first page has only pods without an IP address, the second has enough, and the last pod is on a third page.
    const ipsOf = (index: number): string[] => (index >= 168 ? [`127.1.0.${index}`] : [])
    await Promise.all(Array.from({ length: 201 }, (_, index) => addPod(`pod-${1_000 + index}`, ipsOf(index))))
    expect(await list()).toEqual(Array.from({ length: 32 }, (_, index) => `127.1.0.${168 + index}`))
  })

  it('lists the pods of another namespace', async () => {
    await api.createNamespace('other')
    await grant('other')
    await addPod('elsewhere', ['127.1.0.1'], { inNamespace: 'other' })
    expect(await list('app=shop', 'other')).toEqual(['127.1.0.1'])
  })

  it('explains a rejected token, and uses a rotated token at once', async () => {
    await grant()
    await addPod('first', ['127.1.0.1'])
    const token = readFileSync(join(folder, 'token'), 'utf8')
    writeFileSync(join(folder, 'token'), 'expired')
    await expect(list()).rejects.toThrow(/401 .*recreate the pod/)
    writeFileSync(join(folder, 'token'), `${token}\n`)
    expect(await list()).toEqual(['127.1.0.1'])
  })

  it.skipIf(v6Missing() !== undefined)('reaches an API server that has an IPv6 address', async () => {
    await grant()
    await addPod('first', ['fd00::1'])
    await replaceServer('::1', forward)
    expect(await list()).toEqual(['fd00::1'])
  })

  it('explains each mistake in the selector and in the setup of the pod', async () => {
    await grant()
    await expect(list('app=typo')).rejects.toThrow(`kubectl get pods -n ${namespace} -l 'app=typo'`)
    await expect(list('a/b/c=d')).rejects.toThrow(/400 .*correct the label selector/)
    writeFileSync(join(folder, 'ca.crt'), new CertificateAuthority('another cluster').ca)
    await expect(list()).rejects.toThrow('ca.crt belongs to this cluster')
    rmSync(join(folder, 'token'))
    await expect(list()).rejects.toThrow('automountServiceAccountToken')
    vi.stubEnv('KUBERNETES_SERVICE_HOST', '')
    await expect(list()).rejects.toThrow('works only in a pod')
  })

  it('has its pending request aborted when the node closes', async () => {
    const server = await replaceServer('127.0.0.1', (socket) => socket.resume())
    const node = await nodes.start('first')
    const joining = node.join([seedFor(node)])
    const [socket] = await once(server, 'connection')
    await Promise.all([once(socket, 'close'), node.close()])
    expect(await joining).toMatchObject([{ error: expect.stringContaining('aborted') }])
  })
})
