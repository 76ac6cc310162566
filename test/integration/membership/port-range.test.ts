/** Workers that share one configuration with port ranges. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { join } from 'node:path'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { doctorFailures, doctorFindings } from '../../support/cli/run-doctor.ts'
import { freePortRange } from '../../support/network/free-ports.ts'
import { stateOf } from '../../support/nodes/test-nodes.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const cluster = 'shop'
const started: ShoalNode[] = []

afterEach(() => Promise.all(started.splice(0).map((node) => node.close())))

async function start(options: NodeOptions): Promise<ShoalNode> {
  const node = await createNode({ cluster, ...options })
  started.push(node)
  return node
}

describe('binding', () => {
  it('workers that start together get their own gossip, RPC and health ports, and form one cluster', async () => {
    const [gossip, rpc, health] = [await freePortRange(3), await freePortRange(3), await freePortRange(3)]
    const options = { bind: gossip.text, rpc: { bind: rpc.text }, health: { bind: health.text } }
    const workers = await Promise.all([start(options), start(options), start(options)])
    expect(workers.map(({ address }) => address).sort()).toEqual([0, 1, 2].map(gossip.at))
    expect(workers.map(({ rpcAddress }) => rpcAddress).sort()).toEqual([0, 1, 2].map(rpc.at))
    expect(workers.map(({ healthAddress }) => healthAddress).sort()).toEqual([0, 1, 2].map(health.at))
    await until('all know each other', () => workers.every((node) => node.members().length === 3))
  })

  it('skips a port that is taken only for UDP', async () => {
    const range = await freePortRange(2)
    const other = createSocket('udp4').bind(range.port, range.host)
    onTestFinished(() => void other.close())
    await once(other, 'listening')
    expect((await start({ bind: range.text })).address).toBe(range.at(1))
  })

  it.each<[string, (range: string) => NodeOptions]>([
    ['bind', (bind) => ({ bind })],
    ['rpc.bind', (bind) => ({ bind: '127.0.0.1:0', rpc: { bind } })],
    ['health.bind', (bind) => ({ bind: '127.0.0.1:0', health: { bind } })],
  ])('an exhausted range in %s is reported, and a port that becomes free is used again', async (option, optionsOf) => {
    const { text } = await freePortRange(2)
    const first = await start(optionsOf(text))
    await start(optionsOf(text))
    await expect(start(optionsOf(text))).rejects.toMatchObject({
      code: 'EADDRINUSE',
      message: expect.stringContaining(`${option} '${text}' cannot be used (EADDRINUSE): all 2 ports are in use`),
    })
    await first.close()
    await start(optionsOf(text))
  })

  it('rejects an advertised port, which would lead to only one of the workers', async () => {
    const { text, at, host } = await freePortRange(2)
    const fix = `set only the host, '${host}'`
    await expect(start({ bind: text, advertise: at(0) })).rejects.toThrow(fix)
    await expect(start({ bind: text, advertise: text })).rejects.toThrow(fix)
    await expect(start({ bind: '127.0.0.1:0', rpc: { bind: text, advertise: at(0) } })).rejects.toThrow(fix)
    expect((await start({ bind: text, advertise: host })).address).toBe(at(0))
  })

  it('a worker adds a suffix to the name in SHOAL_NAME, which all workers see', async () => {
    vi.stubEnv('SHOAL_NAME', 'users')
    onTestFinished(() => void vi.unstubAllEnvs())
    expect((await start({ bind: (await freePortRange(2)).text })).name).toMatch(/^users-\w{6}$/)
  })

  it('tells workers with the same name to leave the name out', async () => {
    const options = { name: 'users', bind: (await freePortRange(2)).text }
    await start(options)
    await expect(start(options)).rejects.toMatchObject({
      code: 'NAME_CONFLICT',
      message: expect.stringContaining("leave out 'name'"),
    })
  })
})

describe('seeds', () => {
  it('the first worker is ready at once, because vacant ports of its own range are not unreachable seeds', async () => {
    const worker = await start({ bind: (await freePortRange(4)).text })
    expect(worker.health().ready).toBe(true)
  })

  it('a worker whose seeds are on an unreachable host is not ready', async () => {
    const worker = await start({ bind: (await freePortRange(4)).text, seeds: [(await freePortRange(4)).text] })
    expect(worker.health().ready).toBe(false)
  })

  it('a seed with a large range is found in the first round, even beside the ranges of unreachable hosts', async () => {
    const range = await freePortRange(200)
    const worker = await start({ bind: range.at(2) })
    const vacant = await Promise.all(Array.from({ length: 7 }, () => freePortRange(16)))
    const seeds = [...vacant, range].map(({ text }) => text)
    const caller = await start({ bind: '127.0.0.1:0', seeds, requireSeed: true })
    expect(stateOf(caller, worker.name)).toBe('alive')
  })

  it("a seed with one port of the node's own range is tried on the whole range", async () => {
    const range = await freePortRange(4)
    const old = await start({ bind: range.at(3) })
    const worker = await start({ bind: range.text, seeds: [range.at(0)], requireSeed: true })
    expect(stateOf(worker, old.name)).toBe('alive')
  })

  it('join does not report the vacant ports of a range in which a node has answered', async () => {
    const range = await freePortRange(4)
    await start({ bind: range.at(1) })
    const caller = await start({ bind: '127.0.0.1:0' })
    expect(await caller.join([range.text])).toEqual([{ seed: range.text, address: range.at(1), error: undefined }])
  })

  it('an invalid range in a seed is rejected', async () => {
    await expect(start({ bind: '127.0.0.1:0', seeds: ['127.0.0.1:9-1'] })).rejects.toThrow('lower port first')
  })

  it('workers can share a snapshot file', async () => {
    const folder = temporaryFolder()
    const other = await start({ bind: '127.0.0.1:0' })
    const options = { bind: (await freePortRange(2)).text, snapshot: join(folder, 'members.json') }
    const workers = await Promise.all([0, 1].map(() => start({ ...options, seeds: [other.address] })))
    await Promise.all(workers.map((worker) => worker.shutdown()))
    const restarted = await start(options)
    await until('the restarted worker has rejoined', () => stateOf(restarted, other.name) === 'alive')
  })

  it('doctor accepts vacant ports in a range, unless all of them are vacant', async () => {
    const range = await freePortRange(3)
    await start({ bind: range.text })
    expect((await doctorFailures(range.text)).join()).not.toContain('nothing is listening')
    expect((await doctorFailures((await freePortRange(2)).text)).join()).toContain('nothing is listening')
  })

  it('doctor checks members outside the seed list, however many ports of the seed ranges are vacant', async () => {
    const range = await freePortRange(110)
    const seed = await start({ bind: range.at(0) })
    // doctor names a member that refuses to send its report.
    const member = await start({ name: 'outside', bind: '127.0.0.1:0', seeds: [seed.address], authorize: () => false })
    await until('the seed lists the member', () => stateOf(seed, member.name) === 'alive')
    const findings = await doctorFindings(range.text)
    expect(findings.find(({ check }) => check === 'memory')?.text).toContain(`not checked: '${member.name}'`)
  })
})
