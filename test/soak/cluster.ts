/** The processes of the soak, one on each host of a network of namespaces. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { ManagedProcess, ProcessOwner } from '../../harness/process.ts'
import { type Random, randomInt } from '../../src/base/random.ts'
import { until } from '../support/until.ts'
import type { Certificates } from './certificates.ts'
import type { Version } from './checker.ts'
import type { SoakNetwork } from './network.ts'
import type { Requests, Settings } from './program.ts'

/** The processes on these hosts run the current version and are never killed, so that a leak can build up in them. */
export const LONG_LIVED: readonly number[] = [1, 2]
/** The processes on these hosts are killed, upgraded and rolled back. */
export const REPLACEABLE: readonly number[] = [3, 4, 5, 6, 7, 8, 9, 10]
export const HOSTS: readonly number[] = [...LONG_LIVED, ...REPLACEABLE]

/** Only guards against a hang. A busy machine must never reach this timeout. */
const PATIENCE_MS = 300_000

/**
 * What a process runs. A program upgrades shoal in one deploy and uses its new features in the next, so only the last
 * of these releases provides the wallets.
 */
export type Release = Version | 'current with wallets'

export interface SoakProcess {
  readonly id: string
  readonly name: string
  readonly release: Release
  readonly version: Version
  readonly journal: string
  readonly child: ManagedProcess<Requests>
}

interface ClusterParts {
  readonly owner: ProcessOwner
  readonly network: SoakNetwork
  readonly program: string
  readonly libraries: Record<Version, string>
  /** The folder for the journals and the database. */
  readonly folder: string
  readonly random: Random
  /** Without certificates, the shared key also protects the calls. */
  readonly certificates: Certificates | undefined
  /** Returns the words that start a command with its own memory limit, or none if the soak has no limit. */
  readonly limitMemory: () => string[]
}

export class Cluster {
  /** Every process that was started, including those that have exited. */
  readonly processes: SoakProcess[] = []
  readonly network: SoakNetwork
  readonly #parts: ClusterParts
  readonly #byHost = new Map<number, SoakProcess>()
  readonly #killed = new Set<SoakProcess>()
  readonly #key = randomBytes(32).toString('base64')

  constructor(parts: ClusterParts) {
    this.#parts = parts
    this.network = parts.network
  }

  /** Returns the latest process on a host. */
  at(host: number): SoakProcess {
    return this.#byHost.get(host)!
  }

  /** Starts a process, and waits until it sends traffic. The node gets a new name unless `name` is given. */
  async start(host: number, release: Release, name?: string): Promise<void> {
    const { owner, network, program, libraries, folder, random, certificates, limitMemory } = this.#parts
    const id = `p${this.processes.length + 1}`
    const version: Version = release === 'previous' ? 'previous' : 'current'
    const settings: Settings = {
      id,
      name: name ?? id,
      library: libraries[version],
      journal: join(folder, `${id}.ndjson`),
      databaseFolder: folder,
      host: network.address(host),
      hosts: HOSTS.map((each) => network.address(each)),
      feedHosts: LONG_LIVED.map((each) => network.address(each)),
      key: this.#key,
      clientTls: certificates?.issue(`${id}-client`),
      seed: randomInt(random, 2 ** 31),
      isLongLived: LONG_LIVED.includes(host),
      providesWallets: release === 'current with wallets',
    }
    const variables = certificates?.install(settings.name) ?? []
    const child = owner.fork<Requests>(program, {
      name: `${id} (${version} version)`,
      args: [JSON.stringify(settings)],
      execArgv: ['--expose-gc', '--max-semi-space-size=8'],
      // A frozen process cannot notice that the soak itself was killed, so the kernel has to end it. Its own session
      // keeps the job control of the shell from sending it SIGHUP or SIGCONT.
      wrapper: [
        ...limitMemory(),
        'setsid',
        'setpriv',
        '--pdeathsig',
        'KILL',
        ...network.enter(host),
        'env',
        ...variables,
      ],
    })
    const started = { id, name: settings.name, release, version, journal: settings.journal, child }
    this.processes.push(started)
    this.#byHost.set(host, started)
    await this.request(host, 'members')
  }

  async kill(host: number): Promise<void> {
    await this.#throwIfCrashed()
    this.#killed.add(this.at(host))
    await this.at(host).child.kill()
  }

  /** Rejects if any process has crashed. */
  async request<Name extends keyof Requests>(
    host: number,
    name: Name,
    ...args: Parameters<Requests[Name]>
  ): Promise<Awaited<ReturnType<Requests[Name]>>> {
    await this.#throwIfCrashed()
    return this.at(host).child.requestWithin(2 * PATIENCE_MS, name, ...(args as never)) as never
  }

  /** Waits until the node on the host `observer` sees the node on the host `subject` in one of these states. */
  async untilSeen(observer: number, subject: number, ...states: readonly string[]): Promise<void> {
    const { name } = this.at(subject)
    await until(
      `${this.at(observer).name} sees ${name} as ${states.join(' or ')}`,
      async () => states.includes((await this.request(observer, 'members'))[name] ?? 'unknown'),
      { within: PATIENCE_MS, every: 250 },
    )
  }

  async untilAllAlive(): Promise<void> {
    for (const observer of HOSTS) for (const subject of HOSTS) await this.untilSeen(observer, subject, 'alive')
  }

  /** Subscribes to a new topic on every node, and waits until an event from each node reaches all of them. */
  async untilSubscriptionsSpread(topic: string): Promise<void> {
    await Promise.all(HOSTS.map((host) => this.request(host, 'subscribe', topic)))
    for (const host of HOSTS) {
      await until(
        `an event from ${this.at(host).name} reaches all ${HOSTS.length} subscribers of ${topic}`,
        async () => (await this.request(host, 'publish', topic)) === HOSTS.length,
        { within: PATIENCE_MS, every: 250 },
      )
    }
  }

  /** Replaces the certificate files of the long-lived processes, and waits until they use the new certificates. */
  async renewCertificates(): Promise<void> {
    const { certificates } = this.#parts
    if (certificates === undefined) return
    const renew = async (host: number): Promise<void> => {
      const { name } = this.at(host)
      const before = await this.request(host, 'certificateExpiry')
      certificates.install(name)
      const isRenewed = async (): Promise<boolean> => (await this.request(host, 'certificateExpiry')) !== before
      await until(`${name} uses its renewed certificate`, isRenewed, { within: PATIENCE_MS, every: 1_000 })
    }
    await Promise.all(LONG_LIVED.map(renew))
  }

  async #throwIfCrashed(): Promise<void> {
    const child = this.processes.find((each) => !each.child.isRunning && !this.#killed.has(each))?.child
    if (child !== undefined) throw new Error(`${child.name} ${(await child.exited).description}\n${child.stderr}`)
  }
}
