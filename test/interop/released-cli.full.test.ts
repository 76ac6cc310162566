/** `doctor` and `top` of one version with nodes of the other version, during an incident of keyed state. */

import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { NODE_MODULE } from '../../src/base/names.ts'
import { runCommand } from '../../src/cli/command-line.ts'
import type { Finding } from '../../src/cli/doctor/finding.ts'
import { createNode, type ShoalNode } from '../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore, withAlarms } from '../../src/keyed/index.ts'
import type { NodeReport } from '../../src/node/diagnostics/report.ts'
import { Lists } from '../support/add-ons/keyed-scene.ts'
import { recordingScreen } from '../support/cli/recording-screen.ts'
import {
  importReleasedCli,
  importReleaseWithKeyed,
  isInHistory,
  LATEST_RELEASE,
} from '../support/package/released-versions.ts'

const CURRENT = { createNode, keyedState }
const WAIT = { timeout: 60_000, interval: 250 }
const KEYS = 20

type Version = typeof CURRENT
type Cli = typeof runCommand

async function startNode(version: Version, name: string, seed?: ShoalNode): Promise<ShoalNode> {
  const node = await version.createNode({
    cluster: 'shop',
    name,
    bind: '127.0.0.1:0',
    seeds: seed ? [seed.address] : [],
  })
  onTestFinished(() => node.close())
  return node.on('fault', () => {})
}

/**
 * Starts the nodes 'web' and 'orders', and a third node that leaves. The alarms of 'orders' are ten minutes overdue and
 * fail, and its latest fault is an unreadable row. 'web' keeps calling a service that fails.
 */
async function startIncident(version: Version): Promise<ShoalNode> {
  const web = await startNode(version, 'web')
  const orders = await startNode(version, 'orders', web)
  const guest = await startNode(version, 'guest', web)
  await expect.poll(() => orders.members().length, WAIT).toBe(3)
  await guest.leave()

  const memory = memoryStore()
  const cutRow = { json: '{"cut', version: 1, shape: 0, dueAt: null, alarms: null }
  const store: KeyedStore = { ...memory, load: async (key) => (key === 'cut' ? cutRow : memory.load(key)) }
  const listDue = vi.spyOn(store, 'due')
  const failedKeys = new Set<string>()
  function charge(key: string): never {
    failedKeys.add(key)
    throw new Error('declined')
  }
  const state = version.keyedState<object>(orders, Lists, { store, alarms: { charge } })
  await orders.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
  // Only an alarm that becomes due after the first scan counts as failing.
  await expect.poll(() => listDue.mock.calls.length, WAIT).toBeGreaterThan(1)
  const dueAt = Date.now() - 600_000
  for (let key = 0; key < KEYS; key++) await state.update(`order-${key}`, () => withAlarms({}, { charge: dueAt }))
  await expect.poll(() => failedKeys.size, WAIT).toBe(KEYS)
  await expect(state.get('cut')).rejects.toThrow()

  await orders.provide('mail', { send: () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })) })
  await web.waitForServices(['mail'])
  const load = setInterval(() => web.callCb('mail', 'send', []).catch(() => {}), 100)
  onTestFinished(() => clearInterval(load))
  return orders
}

function reportOf(node: ShoalNode): Promise<NodeReport> {
  return node.callCb(NODE_MODULE, 'report', [], { nodes: [node.name] })
}

async function run(cli: Cli, line: string, seed: ShoalNode) {
  const screen = recordingScreen()
  const env = { SHOAL_CLUSTER: 'shop', SHOAL_SEEDS: seed.address }
  const error = await cli([...line.split(' '), '--timeout', '20'], env, screen).catch((error: unknown) => error)
  return { error, printed: screen.printed, notes: screen.notes }
}

/** Returns the findings of `doctor`, once it has read the reports of both nodes and has found the failing service. */
function diagnose(cli: Cli, seed: ShoalNode): Promise<Finding[]> {
  return vi.waitFor(async () => {
    const findings = (await run(cli, 'doctor --json', seed)).printed.map((line) => JSON.parse(line) as Finding)
    const failures = findings.filter(({ ok }) => !ok)
    // The nodes share the event loop of the test, which a loaded machine can block.
    expect(failures.filter(({ check }) => check !== 'loops' && check !== 'alarms')).toMatchObject([
      { check: 'calls', text: expect.stringMatching(/calls of 'mail' .*'orders'/) },
    ])
    return findings
  }, WAIT)
}

function serviceFaults(findings: readonly Finding[]): string[] {
  return findings.flatMap(({ check, text }) => (check === 'faults' && text.includes('SERVICE_FAILED') ? text : []))
}

async function expectTopToWork(cli: Cli, seed: ShoalNode): Promise<void> {
  const [nodes, services, json] = await Promise.all(
    ['top', 'top --by service', 'top --by service --json'].map((line) => run(cli, line, seed)),
  )
  for (const outcome of [nodes, services, json]) expect(outcome).toMatchObject({ error: undefined, notes: [] })
  expect(nodes?.printed.slice(1).sort()).toEqual([
    expect.stringMatching(/^orders +alive +\d/),
    expect.stringMatching(/^web +alive +\d/),
  ])
  expect(services?.printed[1]).toMatch(/^mail +service +cause +1 .* 100% fail$/)
  expect(JSON.parse(json?.printed[0] ?? '')).toMatchObject({
    nodesWithoutTraffic: 0,
    services: [
      { name: 'mail', verdict: 'cause' },
      { name: 'web', verdict: 'waiting' },
      { name: 'lists', verdict: 'healthy' },
    ],
  })
}

describe.skipIf(!isInHistory(LATEST_RELEASE))('doctor and top', { timeout: 180_000 }, () => {
  const KEYED_FAULTS = [/cannot be read|invalid|row/, /alarm/].map((text) => expect.stringMatching(text))

  it(`of ${LATEST_RELEASE} show the faults and the failing service of nodes of this version`, async () => {
    const released = await importReleasedCli(LATEST_RELEASE)
    const orders = await startIncident(CURRENT)
    await expect
      .poll(() => reportOf(orders), WAIT)
      .toMatchObject({
        keyedFaults: expect.arrayContaining(
          ['alarm-failed', 'invalid-row'].map((kind) => expect.objectContaining({ kind })),
        ),
        alarms: expect.arrayContaining([expect.objectContaining({ metric: 'shoal.keyed.failing', value: KEYS })]),
        leaves: [expect.anything()],
        pauses: expect.any(Array),
      })
    const findings = await diagnose(released.runCommand, orders)
    expect(serviceFaults(findings)).toEqual(expect.arrayContaining(KEYED_FAULTS))
    await expectTopToWork(released.runCommand, orders)
  })

  it(`show the faults and the failing service of nodes that run ${LATEST_RELEASE}`, async () => {
    const orders = await startIncident(await importReleaseWithKeyed(LATEST_RELEASE))
    // The node samples the age of its due alarms at intervals.
    const isOverdue = ({ metric = '', value = 0 }): boolean => metric === 'shoal.keyed.due.age' && value >= 600
    await expect.poll(async () => (await reportOf(orders)).alarms.some(isOverdue), WAIT).toBe(true)
    const findings = await diagnose(runCommand, orders)
    expect(serviceFaults(findings)).toEqual(expect.arrayContaining(KEYED_FAULTS))
    expect(findings.filter(({ check }) => check === 'alarms')).not.toEqual([])
    await expectTopToWork(runCommand, orders)
  })
})
