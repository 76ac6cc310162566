/** Tests how `shoal doctor` waits for a seed that has just left, with real nodes on loopback. */
import dns from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { waitForSeeds } from '../../../src/cli/doctor/absent-seeds.ts'
import type { Finding } from '../../../src/cli/doctor/finding.ts'
import type { Settings } from '../../../src/cli/settings.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { refusingAddress, runCli } from '../../support/cli/run-cli.ts'
import { freePortRange } from '../../support/network/free-ports.ts'
import { until } from '../../support/until.ts'

/** Starts 'web' and two further seeds, and lets 'api' leave. */
async function startAndLeave() {
  const ports = await freePortRange(3)
  async function start(name: string, offset: number): Promise<ShoalNode> {
    const node = await createNode({ cluster: 'shop', name, bind: ports.at(offset), seeds: [ports.at(0)] })
    onTestFinished(() => node.close())
    return node
  }
  const [web, mail, api] = [await start('web', 0), await start('mail', 1), await start('api', 2)]
  async function leave(node: ShoalNode): Promise<void> {
    await node.shutdown()
    const hasLeft = () => web.members().some(({ name, state }) => name === node.name && state === 'left')
    await until(`'${node.name}' has left`, hasLeft)
  }
  await until('all know each other', () => [web, mail, api].every((node) => node.members().length === 3))
  await leave(api)
  return { ports, seeds: [0, 1, 2].map(ports.at), mail, start, leave }
}

function runDoctor(seeds: readonly string[]) {
  const screen = recordingScreen()
  const run = runCli(['doctor', '--json'], { SHOAL_CLUSTER: 'shop', SHOAL_SEEDS: seeds.join() }, screen)
  const result = run.then(
    () => undefined,
    (error: Error) => error,
  )
  const findings = () => screen.printed.map((line) => JSON.parse(line) as Finding)
  const isWaiting = () => screen.notes.some((note) => /'api' .* left gracefully .*: waiting up to \d+ s/.test(note))
  return { screen, result, isWaiting, seedFindings: () => findings().filter(({ check }) => check === 'seeds') }
}

/** A run does not wait if another check fails, which the short UDP pings can cause on an overloaded machine. */
async function waitingDoctor(seeds: readonly string[]): Promise<ReturnType<typeof runDoctor>> {
  return until('doctor waits for the seed', async () => {
    const doctor = runDoctor(seeds)
    onTestFinished(doctor.screen.interrupt)
    await until('doctor waits or ends', () => doctor.isWaiting() || doctor.screen.printed.length > 0)
    return doctor.isWaiting() && doctor
  })
}

const PASSED = [{ check: 'seeds', ok: true, text: 'every seed responds' }]

it('doctor fails for a seed that has not returned after a minute', async () => {
  const { seeds } = await startAndLeave()
  const doctor = await waitingDoctor(seeds)
  expect(await doctor.result).toMatchObject({ exitCode: 1 })
  expect(doctor.seedFindings()).toMatchObject([{ ok: false, text: expect.stringContaining(seeds[2]!) }])
})

it('doctor only notes a seed that leaves while it waits for another seed', async () => {
  const { seeds, mail, start, leave } = await startAndLeave()
  const doctor = await waitingDoctor(seeds)
  await leave(mail)
  await start('api', 2)
  await doctor.result
  expect(doctor.seedFindings()).toMatchObject([{ ok: true, remark: true, text: expect.stringContaining("'mail'") }])
})

it('doctor accepts a seed that returns while it waits', async () => {
  const { seeds, start } = await startAndLeave()
  const doctor = await waitingDoctor(seeds)
  await start('api', 2)
  await doctor.result
  expect(doctor.seedFindings()).toEqual(PASSED)
})

it('doctor does not wait for a seed if another check fails', async () => {
  const { seeds } = await startAndLeave()
  const doctor = runDoctor([...seeds, await refusingAddress()])
  expect(await doctor.result).toMatchObject({ exitCode: 1 })
  expect(doctor.isWaiting()).toBe(false)
  expect(doctor.seedFindings()).toMatchObject([{ ok: false }, { ok: true, remark: true }])
})

/** Waits without a time limit, so that only the condition of a test can end the wait. */
function waitForever(seed: string, address: string, isRange: boolean) {
  const settings = { cluster: 'shop', seeds: [seed], timeoutMs: 20_000 } as unknown as Settings
  const { signal, interrupt } = recordingScreen()
  onTestFinished(interrupt)
  const absent = { seed, address, isRange, waitMs: Number.POSITIVE_INFINITY }
  return { ended: waitForSeeds([absent], settings, signal), interrupt }
}

describe('the wait for a seed', { timeout: 60_000 }, () => {
  it('ends when another port of its range responds', async () => {
    const { ports } = await startAndLeave()
    await expect(waitForever(ports.text, ports.at(2), true).ended).resolves.toBeUndefined()
  })

  it('ends when the seed has dropped its address, and responds at another address', async () => {
    const { ports } = await startAndLeave()
    await expect(waitForever(ports.at(0), ports.at(2), false).ended).resolves.toBeUndefined()
  })

  it('continues while the seed has dropped its address, and its successor is still starting', async () => {
    let attempts = 0
    const successor = createServer((socket) => {
      attempts++
      socket.destroy()
    })
    await once(successor.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void successor.close())
    const seed = `127.0.0.1:${(successor.address() as AddressInfo).port}`
    const { ended } = waitForever(seed, await refusingAddress(), false)
    const asksAgain = until('the successor is asked three times', () => attempts >= 3)
    expect(await Promise.race([ended.then(() => 'ended'), asksAgain])).toBe(true)
  })

  it('continues while DNS answers omit the address only for a few seconds at a time', async () => {
    const { ports } = await startAndLeave()
    const { host: absentHost } = await freePortRange(1)
    let answers = 0
    const lookup = vi.spyOn(dns.promises, 'lookup').mockImplementation(async () => {
      const hosts = ++answers % 5 === 0 ? [ports.host, absentHost] : [ports.host]
      return hosts.map((address) => ({ address, family: 4 })) as never
    })
    onTestFinished(() => lookup.mockRestore())
    const { ended } = waitForever(`seeds.test:${ports.port}`, `${absentHost}:${ports.port}`, false)
    const asksAgain = until('the name is resolved nine times', () => answers >= 9, { within: 50_000 })
    expect(await Promise.race([ended.then(() => 'ended'), asksAgain])).toBe(true)
  })

  it('ends at Ctrl-C', async () => {
    const seed = await refusingAddress()
    const { ended, interrupt } = waitForever(seed, seed, false)
    interrupt()
    await expect(ended).rejects.toMatchObject({ name: 'AbortError' })
  })
})
