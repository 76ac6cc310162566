/** Starts, operates and stops the programs of `examples/deploy` as an orchestrator and its operators do. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import { createNode } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { until } from '../../support/until.ts'

const ANY_PORT = '127.0.0.1:0'
const KEY = randomBytes(32).toString('base64')
const SETTINGS = { SHOAL_CLUSTER: 'deploy', SHOAL_BIND: ANY_PORT, SHOAL_HEALTH_BIND: ANY_PORT, PORT: '0' }
const SECRETS = { SHOAL_KEYS: KEY, SHOAL_OPERATOR_TOKENS: randomBytes(32).toString('hex') }

const running: ChildProcess[] = []
let programs: { readonly server: Bundle; readonly gateway: Bundle }
let first: Pod
let second: Pod
let gateway: Pod

interface Pod {
  readonly child: ChildProcess
  readonly output: () => string
  /** The gossip address of a server, or the HTTP port of a gateway. */
  readonly where: string
  readonly health: string
}

async function start(program: Bundle, name: string, seeds: string): Promise<Pod> {
  const env = { ...process.env, ...SETTINGS, ...SECRETS, SHOAL_NAME: name, SHOAL_SEEDS: seeds }
  const child = spawn(process.execPath, [program.file], { env, stdio: ['ignore', 'pipe', 'inherit'] })
  running.push(child)
  let text = ''
  child.stdout?.on('data', (chunk) => {
    text += String(chunk)
  })
  const words = / (?:gossips at|serves port) (\S+), health at (\S+)\n/
  const [, where = '', health = ''] = await until(`${name} runs`, () => words.exec(text) ?? undefined, {
    within: 60_000,
  })
  return { child, output: () => text, where, health }
}

function shoal(line: string, env: Readonly<Record<string, string | undefined>> = {}) {
  return new CliCluster().shoal(line, { SHOAL_CLUSTER: 'deploy', SHOAL_SEEDS: first.where, ...SECRETS, ...env })
}

async function readiness(): Promise<number[]> {
  return Promise.all([first, second].map(async ({ health }) => (await fetch(`http://${health}/ready`)).status))
}

beforeAll(async () => {
  programs = { server: await bundle('examples/deploy/server.ts'), gateway: await bundle('examples/deploy/gateway.ts') }
  first = await start(programs.server, 'greeter-0', '')
  second = await start(programs.server, 'greeter-1', first.where)
  gateway = await start(programs.gateway, 'gateway-0', first.where)
  await until(
    'the first server knows the others',
    () => first.output().match(/^join (greeter-1|gateway-0)$/gm)?.length === 2,
  )
}, 120_000)

afterAll(async () => {
  for (const child of running) child.kill('SIGKILL')
  for (const { folder } of Object.values(programs)) await rm(folder, { recursive: true, force: true })
})

it('the programs refuse to listen beyond loopback without a key', () => {
  for (const { file } of Object.values(programs)) {
    const env = { ...process.env, ...SETTINGS, SHOAL_BIND: '0.0.0.0:0' }
    const { status, stderr } = spawnSync(process.execPath, [file], { env, encoding: 'utf8', timeout: 60_000 })
    expect([status, stderr]).toEqual([1, expect.stringMatching(/has no keys.*SHOAL_KEYS/)])
  }
})

it('the authorize hooks refuse no call of the gateway or of the CLI', async () => {
  expect([await readiness(), (await fetch(`http://${second.health}/live`)).status]).toEqual([[200, 200], 200])
  expect(await (await fetch(`http://127.0.0.1:${gateway.where}/greet/Ada`)).text()).toContain('Hello Ada')
  expect((await shoal('call greeter.greet {"name":"Ada"}')).out).toContain('Hello Ada')
  expect((await shoal('keys list')).code).toBe(0)
  // A busy machine can make `doctor` report a stall, so only its calls matter here.
  expect((await shoal('doctor')).out).not.toMatch(/authorize|any caller/)
  for (const name of ['greeter-0', 'greeter-1', 'gateway-0'])
    expect(JSON.parse((await shoal(`inspect ${name}`)).out).rpc.handlers.unauthorized).toBe(0)
})

it('the authorize hooks refuse a member that calls a method which is not listed', async () => {
  await using member = await createNode({ cluster: 'deploy', bind: ANY_PORT, seeds: [first.where], keys: [KEY] })
  member.on('fault', () => {})
  await until('the member knows all nodes', () => member.members().length === 4)
  for (const node of ['greeter-0', 'gateway-0']) {
    const call = member.callCb('shoal.events', 'canAdopt', [], { nodes: [node] })
    await expect(call).rejects.toMatchObject({ code: 'UNAUTHORIZED', reason: 'not on the allow list' })
  }
  await member.leave()
})

it('a stop hook drains the node of its process, but only with the key and the operator token', async () => {
  const target = `--local --pid ${second.child.pid}`
  expect((await shoal(`drain ${target}`, { SHOAL_KEYS: undefined })).code).toBe(3)
  expect((await shoal(`drain ${target}`, { SHOAL_OPERATOR_TOKENS: undefined })).err).toContain('only operators')
  expect([(await shoal(`drain ${target}`)).code, await readiness()]).toEqual([0, [200, 503]])
  expect([(await shoal(`resume ${target}`)).code, await readiness()]).toEqual([0, [200, 200]])
})

it('a server leaves the cluster on SIGTERM', async () => {
  const exited = once(second.child, 'exit')
  second.child.kill('SIGTERM')
  expect(await exited).toEqual([null, 'SIGTERM'])
  await until('the first server has seen the leave', () => first.output().includes('leave greeter-1\n'))
})
