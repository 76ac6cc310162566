/**
 * Rolling deployments of the gateway and the service of `examples/deploy`, while requests arrive through a load
 * balancer. Each deployment replaces every process. The processes find each other through a DNS name whose records are
 * stale for a while.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { Agent, get } from 'node:http'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import { type HttpInstance, LoadBalancer } from '../../support/http/load-balancer.ts'
import { NameServer, type SrvRecord } from '../../support/network/name-server.ts'
import { longerForRelease } from '../../support/suite-size.ts'
import { until } from '../../support/until.ts'

const NAME = '_gossip._udp.greeter.test'
const KEY = Buffer.alloc(32, 1).toString('base64')
/** How long a simulated DNS cache keeps returning the same records. */
const CACHED_MS = 1_000
const DEPLOYMENTS = longerForRelease(3, 10)
const REQUESTS_PER_SECOND = 500
const CONNECTIONS = 50
/** Includes requests that wait for a connection. A machine that is too slow therefore gets fewer requests. */
const IN_FLIGHT_MAX = 500

const running = new Set<ChildProcess>()
const balancer = new LoadBalancer()
const servers: Started[] = []
const records: Record<string, readonly SrvRecord[]> = {}
const renewal = setInterval(() => {
  records[NAME] = servers.map(({ where }) => ({ port: Number(where.split(':')[1]), target: 'localhost' }))
}, CACHED_MS)
let names: NameServer
let programs: { readonly gateway: Bundle; readonly server: Bundle }

beforeAll(async () => {
  names = await NameServer.start(records)
  programs = {
    gateway: await bundle('examples/deploy/gateway.ts'),
    server: await bundle('examples/deploy/server.ts'),
  }
})

afterAll(async () => {
  for (const child of running) child.kill('SIGKILL')
  clearInterval(renewal)
  await balancer.close()
  await names?.close()
  for (const { folder } of Object.values(programs)) await rm(folder, { recursive: true, force: true })
})

/** Starts one of the programs, and resolves when its output matches `words`. */
async function start(program: keyof typeof programs, words: RegExp): Promise<Started> {
  const any = '127.0.0.1:0'
  const own = { SHOAL_CLUSTER: 'shop', SHOAL_BIND: any, SHOAL_SEEDS: `srv://${NAME}`, SHOAL_HEALTH_BIND: any }
  const env = {
    ...process.env,
    ...own,
    SHOAL_KEYS: KEY,
    PORT: '0',
    DELAY_MS: '1000',
    SHOAL_NAME: `${program}-${++count}`,
  }
  const resolver = `data:text/javascript,import { setServers } from 'node:dns'; setServers(['${names.address}'])`
  const args = ['--import', resolver, programs[program].file]
  const child = spawn(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'inherit'] })
  running.add(child)
  child.once('exit', () => running.delete(child))
  let text = ''
  child.stdout.on('data', (chunk: Buffer) => {
    text += String(chunk)
  })
  const [, where = '', health = ''] = await until(`${program} runs`, () => words.exec(text) ?? undefined, {
    within: 60_000,
    show: () => text,
  })
  return { child, where, health }
}

interface Started {
  readonly child: ChildProcess
  /** The gossip address of a server, or the HTTP port of a gateway. */
  readonly where: string
  readonly health: string
}

let count = 0

/** Sends SIGTERM, and resolves with the signal that ended the process. */
async function stop({ child }: Started): Promise<unknown> {
  const exited = once(child, 'exit')
  child.kill('SIGTERM')
  return (await exited)[1]
}

/** Sends requests at a steady rate, as long as the responses keep up. */
class Load {
  readonly #url: string
  readonly #agent = new Agent({ keepAlive: true, maxSockets: CONNECTIONS, scheduling: 'fifo' })
  readonly #startedAt = performance.now()
  readonly #timer = setInterval(() => this.#send(), 5)
  readonly failures: string[] = []
  sent = 0
  #skipped = 0
  answered = 0
  slowestMs = 0

  constructor(url: string) {
    this.#url = url
  }

  async end(): Promise<void> {
    clearInterval(this.#timer)
    await until('all requests have ended', () => this.answered + this.failures.length === this.sent, { within: 30_000 })
    this.#agent.destroy()
  }

  #send(): void {
    const due = ((performance.now() - this.#startedAt) * REQUESTS_PER_SECOND) / 1_000
    while (this.sent + this.#skipped < due) {
      if (this.sent - this.answered - this.failures.length < IN_FLIGHT_MAX) void this.#request(++this.sent)
      else this.#skipped++
    }
  }

  async #request(id: number): Promise<void> {
    const startedAt = performance.now()
    try {
      const [response] = await once(get(`${this.#url}/greet/${id}`, { agent: this.#agent }), 'response')
      let text = ''
      for await (const chunk of response) text += String(chunk)
      if (response.statusCode === 200 && text.startsWith(`"Hello ${id}, this is server-`)) this.answered++
      else this.failures.push(`${response.statusCode}: ${text}`)
    } catch (error) {
      this.failures.push(String(error))
    }
    this.slowestMs = Math.max(this.slowestMs, performance.now() - startedAt)
  }
}

it(`no request fails during ${DEPLOYMENTS} deployments of gateways and services at ${REQUESTS_PER_SECOND} requests per second`, async () => {
  const startServer = async (): Promise<void> => {
    const server = await start('server', / gossips at (\S+), health at (\S+)\n/)
    servers.push(server)
    await until('it is ready', async () => (await fetch(`http://${server.health}/ready`)).ok, { every: 100 })
  }
  const gateways: (Started & HttpInstance)[] = []
  const startGateway = async (): Promise<void> => {
    const started = await start('gateway', / serves port (\d+), health at (\S+)\n/)
    const gateway = { ...started, port: Number(started.where) }
    gateways.push(gateway)
    balancer.add(gateway)
    await until('the load balancer uses it', () => balancer.isUsed(gateway))
  }
  for (const startOne of [startServer, startServer, startGateway, startGateway]) await startOne()
  const load = new Load(await balancer.listen())
  const startedAt = performance.now()

  /**
   * Each new process is ready before an old one gets SIGTERM. The deployment does not wait for old processes to exit.
   */
  const ends: Promise<unknown>[] = []
  const replaceAll = async <Each extends Started>(old: Each[], startOne: () => Promise<void>): Promise<void> => {
    for (const each of [...old]) {
      await startOne()
      old.splice(old.indexOf(each), 1)
      ends.push(stop(each))
    }
  }
  for (let deployment = 0; deployment < DEPLOYMENTS; deployment++) {
    await Promise.all([replaceAll(servers, startServer), replaceAll(gateways, startGateway)])
  }
  const signals = await Promise.all(ends)
  await load.end()
  const { sent, answered, slowestMs, failures } = load
  const seconds = Math.round((performance.now() - startedAt) / 1_000)
  process.stdout.write(
    `${answered} of ${sent} requests answered in ${seconds} s, the slowest after ${Math.round(slowestMs)} ms\n`,
  )
  expect(failures).toEqual([])
  expect(signals).toEqual(Array(DEPLOYMENTS * 4).fill('SIGTERM'))
  expect(answered).toBeGreaterThan(REQUESTS_PER_SECOND)
})
