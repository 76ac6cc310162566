/** Installs the examples of the released manual with a version of shoal, and replaces their processes one at a time under load. */
import { type ChildProcess, execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { expect, onTestFinished } from 'vitest'
import { linkPinnedPackages } from '../../../harness/releases.ts'
import { freePort } from '../network/free-ports.ts'
import { pause, until } from '../until.ts'
import { extractFiles, RELEASE } from './released-programs.ts'

export interface Example {
  /** One entry for each process, in the order of a deploy. The first process is the HTTP gateway. */
  readonly roles: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** The script in `examples`, followed by its arguments. */
  command(role: string): readonly [string, ...string[]]
  /** Returns the gossip address of a process that is ready, and otherwise `undefined`. */
  addressIfReady(instance: Instance): Promise<string | undefined> | string | undefined
  stop(child: ChildProcess): void
}

export interface Instance {
  readonly role: string
  readonly child: ChildProcess
  /** The values of `SHOAL_BIND` and `PORT`. */
  readonly bind: string
  readonly port: number
  output: string
  /** The message that the process has sent to its parent. */
  message?: unknown
  address?: string
  requestsInFlight: number
}

const ROOT = resolve(import.meta.dirname, '../../..')
/** A deploy waits for this much acknowledged work after each start and each stop. */
const WORK_PER_STEP = 20

/** Builds the ES modules of the release with its own configuration, and installs them in the project. */
export async function installRelease(project: string): Promise<void> {
  const home = join(project, 'node_modules/shoal')
  await mkdir(home, { recursive: true })
  await extractFiles(home, ['src', 'scripts', 'package.json', 'tsconfig.json', 'tsup.config.ts'])
  await symlink(join(ROOT, 'node_modules'), join(home, 'node_modules'), 'junction')
  await linkPinnedPackages(RELEASE, join(home, 'src'))
  await writeFile(join(home, 'esm.config.ts'), "import all from './tsup.config.js'\nexport default all[0]\n")
  const tsup = join(ROOT, 'node_modules/tsup/dist/cli-default.js')
  await promisify(execFile)(process.execPath, [tsup, '--config', 'esm.config.ts', '--silent'], { cwd: home })
}

/** Compiles the extracted examples, and links all their dependencies except shoal. */
export async function compileExamples(project: string): Promise<void> {
  for (const folder of ['node_modules', 'examples/shop/node_modules']) {
    await mkdir(join(project, folder), { recursive: true })
    for (const name of await readdir(join(ROOT, folder)))
      if (name !== 'shoal') await symlink(join(ROOT, folder, name), join(project, folder, name))
  }
  await build({
    absWorkingDir: project,
    entryPoints: ['src/**/*.ts', 'examples/shop/src/*.ts', 'examples/auction/*.ts', 'examples/nestjs/*.ts'],
    outdir: '.',
    outbase: '.',
    target: 'node26',
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
  })
}

/** The processes of one example, with a load balancer that drains a gateway before it stops, and never retries. */
export class Deployment {
  readonly #example: Example
  readonly #started: Instance[] = []
  readonly #running: Instance[] = []
  readonly #clients: Promise<unknown>[] = []
  readonly #failures: unknown[] = []
  #isLoaded = true
  #requests = 0
  #acknowledged = 0

  constructor(example: Example) {
    this.#example = example
    onTestFinished(() => {
      this.#isLoaded = false
      for (const { child } of this.#started) child.kill('SIGKILL')
    })
  }

  async start(project: string): Promise<void> {
    for (const role of this.#example.roles.toReversed()) this.#running.unshift(await this.#startProcess(project, role))
  }

  async request(route: string, body?: object): Promise<{ status: number; text: string }> {
    const [method = '', path] = route.split(' ')
    const gateway = this.#running[0]!
    const init = { method, headers: { 'content-type': 'application/json' }, body: body ? JSON.stringify(body) : null }
    this.#requests++
    gateway.requestsInFlight++
    try {
      const response = await fetch(`http://127.0.0.1:${gateway.port}${path}`, init)
      return { status: response.status, text: await response.text() }
    } finally {
      gateway.requestsInFlight--
    }
  }

  /** Repeats `work` until the rollback has finished. `work` returns true if it was acknowledged, and must not throw. */
  addClient(work: () => Promise<boolean>): void {
    const repeat = async (): Promise<void> => {
      while (this.#isLoaded) {
        if (await work()) this.#acknowledged++
        await pause(20) // This limits the load.
      }
    }
    this.#clients.push(repeat().catch((error) => this.#failures.push(error)))
  }

  /**
   * Both deploys begin with the gateway, so new callers use old providers in the upgrade, and old callers use new providers
   * in the rollback. Work must be acknowledged at every step, including those at which only one version runs.
   * Returns a summary.
   */
  async upgradeAndRollBack(oldProject: string, newProject: string): Promise<string> {
    await this.#untilMoreWork()
    for (const project of [newProject, oldProject])
      for (const index of this.#running.keys()) await this.#replace(index, project)
    this.#isLoaded = false
    await Promise.all(this.#clients)
    this.#throwFailure()
    const replaced = this.#started.length - this.#running.length
    return `${replaced} processes replaced, ${this.#requests} requests, ${this.#acknowledged} acknowledged units of work`
  }

  until<T>(what: string, poll: () => T | Promise<T>): Promise<Exclude<T, false | undefined>> {
    const checkedPoll = (): T | Promise<T> => {
      this.#throwFailure()
      return poll()
    }
    return until(what, checkedPoll, { every: 50, show: () => this.#output() })
  }

  async #replace(index: number, project: string): Promise<void> {
    const old = this.#running[index]!
    this.#running[index] = await this.#startProcess(project, old.role)
    await this.#untilMoreWork()
    await this.until('the load balancer has drained the process', () => old.requestsInFlight === 0)
    expect(isAlive(old.child), old.output).toBe(true)
    const exited = once(old.child, 'exit')
    this.#example.stop(old.child)
    const [code, signal] = await exited
    expect([0, 'SIGTERM'], old.output).toContain(code ?? signal)
    await this.#untilMoreWork()
  }

  async #startProcess(project: string, role: string): Promise<Instance> {
    const [script, ...args] = this.#example.command(role)
    const [bind, port] = [`127.0.0.1:${await freePort()}`, await freePort()]
    const env = {
      ...process.env,
      ...this.#example.env,
      SHOAL_NAME: `${role}.${this.#started.length + 1}`,
      SHOAL_BIND: bind,
      SHOAL_SEEDS: this.#running.map(({ address }) => address).join(' '),
      PORT: String(port),
    }
    const child = fork(join(project, 'examples', script), args, { env, execArgv: [], silent: true })
    const instance: Instance = { role, child, bind, port, output: '', requestsInFlight: 0 }
    this.#started.push(instance)
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (instance.output += chunk))
    child.once('message', (message) => (instance.message = message))
    instance.address = await this.until(`${env.SHOAL_NAME} is ready`, () => {
      expect(isAlive(child), instance.output).toBe(true)
      return this.#example.addressIfReady(instance)
    })
    return instance
  }

  async #untilMoreWork(): Promise<void> {
    const target = this.#acknowledged + WORK_PER_STEP
    await this.until('more work is acknowledged', () => this.#acknowledged >= target)
  }

  #throwFailure(): void {
    if (this.#failures.length > 0) throw new Error(`a request failed\n${this.#output()}`, { cause: this.#failures[0] })
  }

  #output(): string {
    return this.#started.map(({ role, output }, index) => `${role}.${index + 1}: ${output.slice(-1_000)}`).join('\n')
  }
}

function isAlive(child: ChildProcess): boolean {
  return child.exitCode === null && child.signalCode === null
}
