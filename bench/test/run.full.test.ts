/** Tests the benchmark command in a real process. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { createNode } from '../../src/index.ts'
import { type Result, tablesOf } from '../report/result.ts'
import { summaryOf } from '../report/summary.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const RUN = ['bench/run.ts']
interface Ran {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

async function bench(...args: string[]): Promise<Ran> {
  const options = { cwd: ROOT, timeout: 300_000, maxBuffer: 64 * 1_048_576 }
  return promisify(execFile)(process.execPath, [...RUN, ...args], options).then(
    ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
    (error: Ran) => ({ code: error.code, stdout: error.stdout, stderr: error.stderr }),
  )
}

/** Returns the command lines that contain `text`. */
async function processesNaming(text: string): Promise<string[]> {
  const ids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
  const lines = await Promise.all(ids.map((id) => readFile(`/proc/${id}/cmdline`, 'utf8').catch(() => '')))
  return lines.filter((line) => line.includes(text))
}

/** Runs the command, and interrupts it at the first line of progress that matches. */
async function interrupted(
  args: readonly string[],
  step: RegExp,
  before = async (_pid: number) => {},
): Promise<Result> {
  const child = spawn(process.execPath, [...RUN, ...args, '--json'], { cwd: ROOT })
  let stdout = ''
  child.stdout.on('data', (chunk: Buffer) => {
    stdout += chunk.toString()
  })
  const closed = once(child, 'close')
  for await (const line of createInterface({ input: child.stderr })) {
    if (!step.test(line)) continue
    await before(child.pid as number).finally(() => child.kill('SIGINT'))
    break
  }
  child.stderr.resume()
  expect(await closed).toEqual([130, null])
  const result = JSON.parse(stdout) as Result
  expect(result).toMatchObject({ complete: false, misses: [] })
  return result
}

function summaryLines(result: Result): (string | undefined)[] {
  return summaryOf(result).flatMap(({ lines }) => lines.map(([label]) => label))
}

const CALL_LINES = ['Latency, median (us)', 'Latency, p99 (us)', 'Throughput, 64 in flight (calls/s)']

it('an interrupted default run removes its processes and folders, and prints the summary so far', async () => {
  let own = ''
  const result = await interrupted(['--quick', '--nodes', '4'], /: freeze$/, async (pid) => {
    own = `shoal-harness-${pid}-`
    expect(await processesNaming(own)).toHaveLength(4)
  })
  expect(summaryLines(result)).toEqual(
    expect.arrayContaining([
      'A node joins (ms)',
      'A new process provides 1 to 15 services (ms)',
      'A node leaves (ms)',
      'A process is killed (ms)',
      ...CALL_LINES,
      'From a killed process (ms)',
    ]),
  )
  expect(await processesNaming(own)).toEqual([])
  expect((await readdir(tmpdir())).filter((name) => name.startsWith(own))).toEqual([])
})

it('an interrupted simulation suite reports the jobs that have finished', async () => {
  const result = await interrupted(['mass-start', '--simulated', '10', '--repeats', '50', '--jobs', '1'], / 2\/\d+: /)
  expect(tablesOf(result.figures, 'mass-start')[0]?.rows).toContain('start, speed 0.25')
})

it('an interrupted measurement of a running cluster leaves the cluster gracefully', async () => {
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
  try {
    const result = await interrupted(
      ['--seeds', node.address, '--cluster', 'shop', '--repeats', '1000'],
      /: calls to every node$/,
    )
    expect(summaryLines(result)).toContain('A node joins (ms)')
    const states = (): string[] => node.members().flatMap(({ name, state }) => (name === node.name ? [] : [state]))
    await vi.waitFor(() => expect(new Set(states())).toEqual(new Set(['left'])), 60_000)
  } finally {
    await node.close()
  }
})

it('a running cluster fails the benchmark if all instances of a service are unhealthy or have died', async () => {
  const common = { cluster: 'shop', bind: '127.0.0.1:0' }
  const first = await createNode(common)
  const second = await createNode({ ...common, name: 'second', seeds: [first.address] })
  onTestFinished(async () => void (await Promise.all([first.close(), second.close()])))
  first.on('fault', () => {})
  await first.provide('payments', { charge: () => 1 }, { healthCheck: { check: () => false, interval: 100, delay: 0 } })
  await second.provide('mail', { send: () => 1 })
  await first.waitForServices(['mail'])
  await second.close()
  await vi.waitFor(() => expect(first.members().map(({ state }) => state)).toContain('dead'), 60_000)
  await vi.waitFor(() => expect(first.getInstances('payments')).toEqual([]), 60_000)
  const { code, stdout } = await bench(
    '--seeds',
    first.address,
    '--cluster',
    'shop',
    '--json',
    '--quick',
    '--repeats',
    '1',
  )
  expect(code).toBe(1)
  expect(JSON.stringify((JSON.parse(stdout) as Result).misses)).toMatch(
    /payments has no running instance: failed on .*mail has no running instance: dead on second/,
  )
})

it('a method after --seeds runs the load test of the shoal command', async () => {
  const node = await createNode({ cluster: 'shop', name: 'api', bind: '127.0.0.1:0' })
  onTestFinished(() => node.close())
  const ids: unknown[] = []
  await node.provide('users', { get: (id: unknown) => void ids.push(id) })
  const words = ['--seeds', node.address, '--cluster', 'shop', 'users.get', '7', '--duration', '0.2', '--json']
  expect(await bench(...words)).toMatchObject({ code: 1, stderr: expect.stringContaining('add --force') })
  const { code, stdout } = await bench(...words, '--force')
  expect([code, ids]).toEqual([0, [7, 7]])
  expect(JSON.parse(stdout)).toMatchObject({ calls: 2, instances: [{ node: 'api', calls: 2 }] })
})

it('a load test routes its calls by the routingKey of a TypeScript script', async () => {
  const common = { cluster: 'shop', bind: '127.0.0.1:0' }
  await using first = await createNode(common)
  await using second = await createNode({ ...common, seeds: [first.address] })
  const reachedOwner: boolean[] = []
  for (const node of [first, second])
    await node.provide('rooms', {
      read: (key: string) => reachedOwner.push(first.getNodes('rooms', { key })[0] === node.name),
    })
  await first.waitForServices(['rooms'], { min: 2 })
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const script = join(owner.createFolder(), 'rooms.ts')
  await writeFile(script, 'export default (n: number) => [String(n)]; export const routingKey = (room: string) => room')
  const words = `--seeds ${first.address} --cluster shop rooms.read --force --rate 100 --duration 0.2`.split(' ')
  const { code } = await bench(...words, '--script', script)
  expect([code, reachedOwner]).toEqual([0, Array(20).fill(true)])
})

it('measures a running encrypted cluster without executing any service method', async () => {
  const key = Buffer.alloc(32, 1).toString('base64')
  let ran = 0
  const count = { work: () => ++ran }
  const common = { cluster: 'shop', bind: '127.0.0.1:0', keys: [key] }
  const first = await createNode({ ...common, name: 'first' })
  const second = await createNode({ ...common, name: 'second', seeds: [first.address] })
  try {
    await second.provide('work', count)
    process.env['SHOAL_KEYS'] = key
    const { code, stdout, stderr } = await bench(
      '--seeds',
      first.address,
      '--cluster',
      'shop',
      '--json',
      '--quick',
      '--repeats',
      '1',
    )
    expect(stderr).not.toMatch(/Error/)
    const result = JSON.parse(stdout) as Result
    expect(result.misses).toEqual([])
    expect(code).toBe(0)
    const rows = tablesOf(result.figures, 'cluster').map(({ title, rows: names }) => [title, [...names].sort()])
    expect(Object.fromEntries(rows)).toEqual({
      'Running instances': ['work'],
      Membership: ['join'],
      Nodes: ['first', 'second'],
      Services: ['work at second'],
      Agreement: ['views'],
    })
    expect(summaryLines(result)).toEqual([
      'A node joins (ms)',
      'A node leaves (ms)',
      ...CALL_LINES,
      'Latency, median of the slowest node (us)',
      'Live members (nodes)',
      'Member lists that agree (%)',
    ])
    expect(ran).toBe(0)
  } finally {
    delete process.env['SHOAL_KEYS']
    await Promise.all([first.close(), second.close()])
  }
})
