/**
 * A real Kubernetes API server and its etcd on loopback, with RBAC and the default admission plugins. There are no
 * controllers and no kubelet, so objects are stored and validated, but nothing runs.
 */
import { spawnSync } from 'node:child_process'
import { generateKeyPairSync, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { ProcessOwner } from '../../../harness/process.ts'
import { until } from '../until.ts'
import { freePort } from './free-ports.ts'

// biome-ignore lint/suspicious/noExplicitAny: an object of the API; a missing field fails the test that reads it
export type KubernetesObject = any

export interface KubernetesReply {
  readonly status: number
  readonly body: KubernetesObject
  /** The `Warning` headers, in which Pod Security admission reports on workloads. */
  readonly warnings: readonly string[]
}

const START_TRIES = 3
const START_TIMEOUT_MS = 100_000

/** Returns why the API server cannot run on this machine, or `undefined` if it can. */
export function kubernetesMissing(): string | undefined {
  const missing = ['kube-apiserver', 'etcd'].filter(
    (command) => spawnSync(command, ['--version'], { stdio: 'ignore' }).status !== 0,
  )
  if (missing.length === 0) return undefined
  return `${missing.join(' and ')} must be on the PATH (conda-forge packages kubernetes-server and etcd)`
}

export class KubernetesApi {
  readonly port: number
  readonly #authority = new CertificateAuthority()
  readonly #adminToken = randomBytes(16).toString('hex')
  readonly #owner = new ProcessOwner()
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 8, ca: this.ca })
  readonly #release = (): void => this.#owner.release()

  private constructor(port: number) {
    this.port = port
    process.once('exit', this.#release)
  }

  /** Resolves when the server is ready. It listens on 127.0.0.1, and its certificate is also valid for ::1. */
  static async start(): Promise<KubernetesApi> {
    for (let attempt = 1; ; attempt++) {
      const [port, ...etcdPorts] = [await freePort(), await freePort(), await freePort()] as const
      const api = new KubernetesApi(port)
      try {
        await api.#launch(etcdPorts)
        return api
      } catch (error) {
        await api.stop()
        // Another process may have taken a port since it was found to be free.
        if (attempt === START_TRIES || !String(error).includes('address already in use')) throw error
      }
    }
  }

  /** The certificate of the CA that has signed the server's certificate. */
  get ca(): string {
    return this.#authority.ca
  }

  /** Sends a request as an administrator. */
  async request(
    method: string,
    path: string,
    body?: unknown,
    contentType = 'application/json',
  ): Promise<KubernetesReply> {
    const headers = { authorization: `Bearer ${this.#adminToken}`, 'content-type': contentType }
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request({ host: '127.0.0.1', port: this.port, method, path, headers, agent: this.#agent }, resolve)
        .on('error', reject)
        .end(body === undefined ? undefined : JSON.stringify(body))
    })
    const content = await text(response)
    return {
      status: response.statusCode ?? 0,
      body: response.headers['content-type']?.includes('json') ? JSON.parse(content) : content,
      warnings: response.headersDistinct['warning'] ?? [],
    }
  }

  /** Like `request`, but returns the body, and throws unless the request has succeeded. */
  async must(method: string, path: string, body?: unknown, contentType?: string): Promise<KubernetesObject> {
    const reply = await this.request(method, path, body, contentType)
    if (reply.status >= 300) throw new Error(`${method} ${path}: ${reply.status} ${JSON.stringify(reply.body)}`)
    return reply.body
  }

  /** Creates a namespace and its `default` service account, which a controller would otherwise create. */
  async createNamespace(name: string, labels: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.must('POST', '/api/v1/namespaces', { metadata: { name, labels } })
    await this.must('POST', `/api/v1/namespaces/${name}/serviceaccounts`, { metadata: { name: 'default' } })
  }

  /** Creates an object in a namespace. Unknown fields are errors. `query` adds parameters such as `dryRun=All`. */
  create(manifest: KubernetesObject, namespace: string, query = ''): Promise<KubernetesReply> {
    const { apiVersion, kind } = manifest
    const group = apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`
    const resource = `${kind.toLowerCase().replace(/y$/, 'ie').replace(/s$/, 'se')}s`
    return this.request(
      'POST',
      `${group}/namespaces/${namespace}/${resource}?fieldValidation=Strict&${query}`,
      manifest,
    )
  }

  async stop(): Promise<void> {
    process.off('exit', this.#release)
    this.#agent.destroy()
    await this.#owner.stop()
  }

  async #launch(etcdPorts: readonly number[]): Promise<void> {
    const folder = this.#owner.createFolder()
    const file = (name: string, content: string): string => {
      writeFileSync(join(folder, name), content)
      return join(folder, name)
    }
    const start = (command: string, flags: Readonly<Record<string, unknown>>) =>
      this.#owner.spawn(
        command,
        Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
        { stdio: ['ignore', 'ignore', 'pipe'] },
      )
    const [clientUrl, peerUrl] = etcdPorts.map((port) => `http://127.0.0.1:${port}`)
    const etcd = start('etcd', {
      'data-dir': join(folder, 'etcd'),
      'listen-client-urls': clientUrl,
      'advertise-client-urls': clientUrl,
      'listen-peer-urls': peerUrl,
      'initial-advertise-peer-urls': peerUrl,
      'initial-cluster': `default=${peerUrl}`,
      'unsafe-no-fsync': true,
    })
    const { cert, key } = this.#authority.issue({ addresses: ['127.0.0.1', '::1'], uses: ['server'] })
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const signingKey = file('signing.key', privateKey.export({ type: 'sec1', format: 'pem' }).toString())
    const server = start('kube-apiserver', {
      'etcd-servers': clientUrl,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'endpoint-reconciler-type': 'none', // The reconciler rejects a loopback address.
      'secure-port': this.port,
      'tls-cert-file': file('server.crt', cert),
      'tls-private-key-file': file('server.key', key),
      'authorization-mode': 'RBAC',
      'token-auth-file': file('tokens.csv', `${this.#adminToken},admin,admin,system:masters\n`),
      'service-account-issuer': 'https://kubernetes.default.svc',
      'service-account-key-file': signingKey,
      'service-account-signing-key-file': signingKey,
      'service-cluster-ip-range': '10.96.0.0/24',
    })
    const isReady = async (): Promise<boolean> => {
      const exited = [etcd, server].find(({ isRunning }) => !isRunning)
      if (exited !== undefined) throw new Error(`${exited.name} has exited: ${exited.stderr}`)
      return (await this.request('GET', '/readyz').catch(() => undefined))?.status === 200
    }
    await until('the API server is ready', isReady, { within: START_TIMEOUT_MS, every: 200, show: () => server.stderr })
  }
}
