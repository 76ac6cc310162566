/** Runs two gateways of `examples/deploy` behind nginx with the settings of the guide, while one gateway is unresponsive. */
import { randomBytes } from 'node:crypto'
import { describe, expect, it, onTestFinished } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../harness/process.ts'
import { networkMissing, SwitchedHosts } from '../../harness/switched-hosts.ts'
import { isNginxMissing, type RunningNginx, startNginx } from '../support/docs/nginx.ts'
import { until } from '../support/until.ts'

/** The hosts of the gateway that fails, of the other gateway, and of nginx and the service. */
const [FAILING, HEALTHY, PROXY] = [1, 2, 3]
const BURST = 20

interface Scene {
  readonly network: SwitchedHosts
  readonly nginx: RunningNginx
  /** The gateway that fails, and its address. */
  readonly gateway: ManagedProcess
  readonly address: string
}

async function startScene(): Promise<Scene> {
  const network = await SwitchedHosts.make(3)
  const processes = new ProcessOwner()
  onTestFinished(async () => {
    await processes.stop()
    await network.remove()
  })
  // Without these entries, a connection to a lost host would soon fail with an ICMP error.
  network.pinArpEntries()
  const keys = randomBytes(32).toString('base64')
  /** Resolves when the program has printed its addresses. */
  async function start(program: string, host: number): Promise<ManagedProcess> {
    const env = {
      ...process.env,
      SHOAL_CLUSTER: 'shop',
      SHOAL_BIND: `${network.address(host)}:7946`,
      SHOAL_SEEDS: `${network.address(PROXY)}:7946`,
      SHOAL_HEALTH_BIND: '127.0.0.1:0',
      SHOAL_KEYS: keys,
      PORT: '3000',
    }
    const file = await processes.bundle(`examples/deploy/${program}.ts`)
    const [command = '', ...args] = [...network.enter(host), process.execPath, file]
    const started = processes.spawn(command, args, { env })
    let output = ''
    started.child.stdout?.on('data', (chunk) => (output += chunk))
    await until(`the ${program} is ready`, () => output.includes('health at'), { show: () => started.stderr })
    return started
  }
  await start('server', PROXY)
  const gateway = await start('gateway', FAILING)
  await start('gateway', HEALTHY)
  // nginx starts last. After a refused connection it would avoid both gateways, and use the backups, which it never avoids.
  const addresses = [FAILING, HEALTHY].map((host) => `${network.address(host)}:3000`)
  const nginx = await startNginx(addresses, network.enter(PROXY))
  for (const address of addresses) await untilUsed(nginx, address)
  return { network, nginx, gateway, address: addresses[0]! }
}

/** Waits until the gateway answers at least a quarter of a burst, which is more than an occasional trial request. */
async function untilUsed(nginx: RunningNginx, address: string): Promise<void> {
  const isUsed = async (): Promise<boolean> => {
    const responses = await sendBurst(nginx, 60_000)
    return responses.filter(({ status, tried }) => status === 200 && tried.join() === address).length >= BURST / 4
  }
  await until(`${address} gets its share of the requests`, isUsed, {
    every: 500,
    show: () => nginx.log().slice(-500),
  })
}

function sendBurst(nginx: RunningNginx, timeoutMs: number) {
  return Promise.all(Array.from({ length: BURST }, () => nginx.get('/greet/Ada', timeoutMs)))
}

/** The first burst makes nginx notice the failure. The second burst may include one trial request. No request may fail. */
async function expectToBeAvoided({ nginx, address }: Scene, timeoutMs: number): Promise<void> {
  const countAttempts = async (): Promise<number> => {
    const responses = await sendBurst(nginx, timeoutMs)
    expect(responses.filter(({ status }) => status !== 200)).toEqual([])
    return responses.filter(({ tried }) => tried.includes(address)).length
  }
  expect(await countAttempts()).toBeGreaterThan(1)
  expect(await countAttempts(), 'requests that still wait for the unresponsive gateway').toBeLessThanOrEqual(1)
}

describe.skipIf(isNginxMissing() || networkMissing() !== undefined)('nginx', () => {
  it('avoids a gateway whose host is lost, and uses it again when the host is back', async () => {
    const scene = await startScene()
    scene.network.partition([FAILING], [HEALTHY, PROXY])
    // The client gives up before the default `proxy_connect_timeout` of 60 s, so it needs the guide's shorter timeout.
    await expectToBeAvoided(scene, 50_000)
    expect(scene.nginx.log()).toContain('timed out) while connecting to upstream')
    scene.network.heal()
    await untilUsed(scene.nginx, scene.address)
  })

  it('avoids a frozen gateway, and uses it again when it has resumed', async () => {
    const scene = await startScene()
    scene.gateway.signal('SIGSTOP')
    // The gateway's OS still accepts connections, so nginx waits for the default `proxy_read_timeout` of 60 s.
    await expectToBeAvoided(scene, 180_000)
    expect(scene.nginx.log()).toContain('timed out) while reading response header')
    scene.gateway.signal('SIGCONT')
    await untilUsed(scene.nginx, scene.address)
  })
})
