/** Runs the security guide's recipes for Deployments as written: the variables, hooks, commands and renewal steps. */
import { randomBytes, randomUUID, X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { parse } from 'yaml'
import { CertificateAuthority, type CertificateOptions, type Identity } from '../../../harness/certificates.ts'
import { systemClock } from '../../../src/base/clock.ts'
import { type Runtime, systemRuntime } from '../../../src/base/runtime.ts'
import { startClient } from '../../../src/client/create-client.ts'
import {
  type Authorize,
  type CallContext,
  currentCall,
  defineService,
  method,
  type NodeOptions,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { findBlock, runBlock } from '../../support/docs/security-guide.ts'
import { importRelease, isInHistory, LATEST_RELEASE } from '../../support/package/released-versions.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { gate, until } from '../../support/until.ts'

interface Recipe {
  readonly name: string
  /** Text that identifies each code block of the recipe. */
  readonly blocks: Readonly<Record<'ts' | 'yaml' | 'sh', string>>
  readonly altNames: (app: string) => CertificateOptions
}

const SPIFFE: Recipe = {
  name: 'SPIFFE',
  blocks: { ts: '// the publishers', yaml: 'SHOAL_TLS_VERIFY_NAME', sh: 'SHOAL_TLS_VERIFY_NAME' },
  altNames: (app) => ({ uris: [`spiffe://shop.example/ns/shop/sa/${app}`] }),
}
const WILDCARD: Recipe = {
  name: 'wildcard',
  blocks: { ts: 'DNS:*.', yaml: 'POD_NAME', sh: '--name ops' },
  altNames: (app) => ({ names: [app === 'ops' ? app : `*.${app}.shop`] }),
}
const Billing = defineService(
  'billing',
  { version: '1.0.0' },
  {
    /** Returns the serial number of the caller's certificate. */
    charge: method<[app: string], string | undefined>(),
    invoices: stream<[app: string], number>(),
  },
)
const PATIENT = { timeout: 30_000 }
const UNAUTHORIZED = { code: 'UNAUTHORIZED' }

type Variables = Record<string, string>
type Caller = Pick<ShoalNode, 'stub' | 'waitForServices' | 'close'>
interface Pod<Node extends Caller = Caller> {
  readonly app: string
  readonly node: Node
  identity: Identity
  /** Replaces mounted files, and lets the pod load them. */
  update(files: Variables): void
}

function writeFiles(folder: string, files: Variables): void {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
}

const POLL_MS = 10_000

/** Returns the real runtime, and a function that runs its next poll of the certificate files without waiting. */
function pollableRuntime(): { runtime: Runtime; poll(): void } {
  const callbacks: (() => void)[] = []
  let polls = 0
  let aheadMs = 0
  const clock: Runtime['clock'] = {
    ...systemClock,
    wallMs: () => Date.now() + aheadMs,
    setInterval(callback, ms) {
      if (ms === POLL_MS) callbacks.push(callback)
      return systemClock.setInterval(callback, ms)
    },
  }
  const poll = (): void => {
    aheadMs = ++polls * POLL_MS
    for (const callback of callbacks) callback()
    aheadMs = 0
  }
  return { runtime: { ...systemRuntime, clock }, poll }
}

/** A cluster whose pods run in this process. Start one pod at a time, because the pods share `process.env`. */
class Shop {
  authority = new CertificateAuthority('first root')
  hasCrl = false
  readonly pods: Pod[] = []
  /** The apps for which a handler of the billing service has run. */
  readonly served = new Set<string>()
  /** The message of each `TLS_NOT_RENEWED` fault of a node or client. */
  readonly renewalFaults: string[] = []
  readonly #log = (message: string, fields: object): void => {
    if ('code' in fields && fields.code === 'TLS_NOT_RENEWED') this.renewalFaults.push(message)
  }
  readonly #logger = { debug: this.#log, info: this.#log, warn: this.#log, error: this.#log }
  readonly #recipe: Recipe
  readonly #env: Variables = { SHOAL_CLUSTER: randomUUID(), SHOAL_KEYS: randomBytes(32).toString('base64') }

  constructor(recipe: Recipe) {
    this.#recipe = recipe
  }

  node(app: string, podName = `${app}-${this.pods.length}`): Promise<Pod<ShoalNode>> {
    return this.pod(app, podName, async (env, runtime) => {
      const node = (await runBlock(this.#recipe.blocks.ts, 'node', {
        process: { env },
        createNode: (options: NodeOptions) =>
          startNode({ ...options, bind: '127.0.0.1:0', logger: this.#logger }, runtime, env),
      })) as ShoalNode
      this.#env['SHOAL_SEEDS'] ??= node.address
      return node
    })
  }

  client(app: string): Promise<Pod> {
    return this.pod(app, `job-${this.pods.length}`, (env, runtime) =>
      startClient({ logger: this.#logger }, runtime, env),
    )
  }

  async billing(): Promise<Pod<ShoalNode>> {
    const pod = await this.node('billing', 'billing-5d8-q7w')
    const { served } = this
    await pod.node.provide(Billing, {
      charge(app: string) {
        served.add(app)
        return currentCall()?.caller.certificate?.serialNumber
      },
      async *invoices(app: string) {
        served.add(app)
        yield* [1, 2]
      },
    })
    return pod
  }

  async pod<Node extends Caller>(
    app: string,
    podName: string,
    start: (env: Variables, runtime: Runtime, identity: Identity) => Promise<Node>,
  ): Promise<Pod<Node>> {
    const identity = this.#issue(app)
    const folder = this.#mount({
      'tls.crt': identity.cert,
      'tls.key': identity.key,
      'ca.crt': this.authority.ca,
      crl: this.authority.crl(),
    })
    const env = this.#variables(app, podName, folder)
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
    const { runtime, poll } = pollableRuntime()
    const node = await start(env, runtime, identity).finally(() => vi.unstubAllEnvs())
    onTestFinished(() => node.close())
    const update = (files: Variables): void => {
      writeFiles(folder, files)
      // A CA file or a revocation list is loaded when two polls have read the same text.
      poll()
      poll()
    }
    const pod = { app, node, identity, update }
    this.pods.push(pod)
    return pod
  }

  renew(pod: Pod): void {
    pod.identity = this.#issue(pod.app)
    pod.update({ 'tls.crt': pod.identity.cert, 'tls.key': pod.identity.key })
  }

  /** Runs the recipe's command with a certificate of `app`. */
  drainAs(app: string, callerName: string): Promise<void> {
    const { cert, key } = this.#issue(app)
    const folder = this.#mount({ 'ops.pem': cert, 'ops-key.pem': key, 'ca.pem': this.authority.ca })
    const line = findBlock('sh', this.#recipe.blocks.sh).replace('--name ops', `--name ${callerName}`)
    const [prefix = '', command = ''] = line.split('npx shoal ')
    const env = Object.fromEntries([...prefix.matchAll(/(\w+)=(\S+)/g)].map(([, name, value]) => [name, value]))
    const words = command.split(' ').map((word) => (word.endsWith('.pem') ? join(folder, word) : word))
    return runCli(words, { ...this.#env, ...env }, recordingScreen())
  }

  #issue(app: string): Identity {
    return this.authority.issue({ ...this.#recipe.altNames(app), uses: ['server', 'client'] })
  }

  #mount(files: Variables): string {
    const folder = temporaryFolder()
    writeFiles(folder, files)
    return folder
  }

  /** Expands the recipe's variables as Kubernetes does. */
  #variables(app: string, podName: string, folder: string): Variables {
    const env: Variables = { ...this.#env, SHOAL_NAME: podName }
    if (this.hasCrl) env['SHOAL_TLS_CRL_FILE'] = join(folder, 'crl')
    const entries: { name: string; value?: string }[] = parse(findBlock('yaml', this.#recipe.blocks.yaml)).env
    for (const { name, value = podName } of entries) {
      const expanded = value.replace(/\$\((\w+)\)/g, (text, other) => env[other] ?? text)
      env[name] = name === 'APP' ? app : expanded.replace(/^\/tls/, folder)
    }
    return env
  }
}

async function charge({ app, node }: Pod): Promise<string | undefined> {
  await node.waitForServices(['billing'], PATIENT)
  return node.stub(Billing, PATIENT).charge(app)
}

async function invoices({ app, node }: Pod): Promise<number[]> {
  const items: number[] = []
  for await (const item of node.stub(Billing, PATIENT).invoices(app)) items.push(item)
  return items
}

/** Checks that `web` can neither call nor stream, and that every other pod can. */
async function expectPolicy(shop: Shop): Promise<void> {
  for (const pod of shop.pods) {
    if (pod.app === 'web') {
      await expect(charge(pod)).rejects.toMatchObject(UNAUTHORIZED)
      await expect(invoices(pod)).rejects.toMatchObject(UNAUTHORIZED)
    } else {
      await charge(pod)
      expect(await invoices(pod)).toEqual([1, 2])
    }
  }
  expect(shop.served).toEqual(new Set(['api', 'billing']))
  expect(shop.renewalFaults).toEqual([])
}

describe.each([SPIFFE, WILDCARD])('the $name recipe', (recipe) => {
  it('serves only the allowed nodes and clients, through a renewal and a change of the CA', async () => {
    const shop = new Shop(recipe)
    await shop.billing()
    const callers = [await shop.node('api'), await shop.client('api')]
    await shop.node('web')
    await shop.client('web')
    await expectPolicy(shop)
    const rollOut = async (change: (pod: Pod) => void): Promise<void> => {
      for (const pod of shop.pods) {
        const running = callers.map(charge)
        await new Promise((resolve) => setImmediate(resolve))
        change(pod)
        await Promise.all([...running, expectPolicy(shop)])
      }
      for (const pod of callers) {
        const { serialNumber } = new X509Certificate(pod.identity.cert)
        await until('the latest certificate is in use', async () => (await charge(pod)) === serialNumber)
      }
    }
    await rollOut((pod) => shop.renew(pod))

    const oldCa = shop.authority.ca
    shop.authority = new CertificateAuthority('second root')
    await rollOut((pod) => pod.update({ 'ca.crt': oldCa + shop.authority.ca }))
    await rollOut((pod) => shop.renew(pod))
    await rollOut((pod) => pod.update({ 'ca.crt': shop.authority.ca }))
    await shop.node('api')
    await expectPolicy(shop)
  })

  it('keeps a certificate revoked after a renewal, and while the revocation list is empty or damaged', async () => {
    const shop = new Shop(recipe)
    shop.hasCrl = true
    const billing = await shop.billing()
    const api = await shop.node('api')
    const stolen = await shop.node('api')
    billing.update({ crl: shop.authority.crl([stolen.identity]) })
    shop.renew(billing)
    billing.update({ crl: '' })
    billing.update({ crl: 'damaged' })
    await stolen.node.waitForServices(['billing'], PATIENT)
    await expect(stolen.node.stub(Billing, { ...PATIENT, retries: 0 }).charge('api')).rejects.toThrow('revoked')
    expect(shop.served.size).toBe(0)
    expect(shop.renewalFaults).toHaveLength(2)
    await charge(api)
  })

  it('hands events over only within a workload, and delivers no event of a denied workload', async () => {
    const shop = new Shop(recipe)
    const billing = await shop.billing()
    const busy = gate()
    const seen: string[] = []
    const handle = async (data: unknown): Promise<void> => {
      seen.push(`${data} from ${currentCall()?.caller.node}`)
      await busy.opened
    }
    await billing.node.subscribe('refund', handle, { group: 'ledger', retries: 3, maxInFlight: 1 })
    const leaving = await shop.node('api')
    const replica = await shop.node('api')
    const web = await shop.node('web')
    await until('all nodes know each other', () =>
      [leaving, replica, web].every(({ node }) => node.members().length === 4),
    )
    for (const { node } of [leaving, replica, web]) await node.waitForServices(['shoal.events'], PATIENT)
    await billing.node.publish('refund', 'local')
    await until('the group is busy', () => seen.length === 1)

    // The billing node may deliver events of `api`, so only the rule for adoption refuses these calls.
    for (const name of ['canAdopt', 'adopt']) {
      const call = leaving.node.callCb('shoal.events', name, [[]], { ...PATIENT, nodes: [billing.node.name] })
      await expect(call).rejects.toMatchObject(UNAUTHORIZED)
    }
    for (const { app, node } of [web, leaving]) {
      await node.publish('refund', app)
      await node.shutdown({ drain: 200 })
    }
    busy.open()
    await until('the adopted event arrives', () => seen.length > 1)
    await replica.node.publish('refund', 'last')
    await until('the last event arrives', () => seen.length > 2)
    expect(seen).toEqual([
      `local from ${billing.node.name}`,
      `api from ${replica.node.name}`,
      `last from ${replica.node.name}`,
    ])
  })

  it('lets only the operators drain a node with the CLI', async () => {
    const shop = new Shop(recipe)
    const { node } = await shop.billing()
    await expect(shop.drainAs('api', 'cli.api.shop')).rejects.toThrow('operator')
    expect(node.health().ready).toBe(true)
    await shop.drainAs('ops', 'ops')
    expect(node.health().ready).toBe(false)
  })

  it.skipIf(!isInHistory(LATEST_RELEASE))('authorizes callers of the latest release by their workload', async () => {
    const release = await importRelease(LATEST_RELEASE)
    const shop = new Shop(recipe)
    await shop.billing()
    for (const app of ['api', 'web']) {
      await shop.pod(app, `${app}-old`, (_env, _runtime, identity) => {
        const tls = { ...identity, ca: shop.authority.ca, verifyName: recipe !== SPIFFE }
        return release.createNode({ bind: '127.0.0.1:0', rpc: { tls } })
      })
    }
    await expectPolicy(shop)
  })

  it('denies a remote caller without a certificate', async () => {
    const imported = { process: { env: { APP: 'billing' } }, createNode: () => {} }
    const authorize = (await runBlock(recipe.blocks.ts, 'authorize', imported)) as Authorize
    const caller = { node: 'pod.api.shop', verified: false }
    expect(authorize({ service: 'billing', method: 'charge', caller } as CallContext)).toBe(false)
  })
})

it('the filter of the wildcard recipe skips another workload that provides the service', async () => {
  const shop = new Shop(WILDCARD)
  await shop.billing()
  const { node } = await shop.node('api')
  await node.waitForServices(['billing'], PATIENT)
  await node.provide('billing', { charge: () => 'impostor' })
  expect(await node.callCb('billing', 'charge', [])).toBe('impostor')
  const billing = (await runBlock('where:', 'billing', { node })) as { charge(app: string): Promise<unknown> }
  await billing.charge('api')
  expect([...shop.served]).toEqual(['api'])
})
