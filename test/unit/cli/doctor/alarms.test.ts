/** Tests what `doctor` says about overdue alarms and the other faults of keyed state. Virtual time. */
import { beforeEach, describe, expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import type { ShoalNode } from '../../../../src/index.ts'
import { type KeyedStoreOptions, memoryStore, withAlarms } from '../../../../src/keyed/index.ts'
import type { AttemptStore } from '../../../../src/keyed/stores/store.ts'
import { probe } from '../../../sim/diagnostics/incident-tools.ts'
import {
  fail,
  type Handler,
  hang,
  KeyedStoreScene,
  type Lot,
  Lots,
  MAIL_DUE,
  removeMail,
} from '../../../support/add-ons/keyed-store-scene.ts'

let scene: KeyedStoreScene
let nodes: ShoalNode[]
/** The handler of every key that does not begin with `bad`. The other keys always fail. */
let handler: Handler

beforeEach(() => {
  scene = new KeyedStoreScene(memoryStore({ trackAttempts: true }))
  nodes = []
  handler = fail
})

const mail: Handler = (key, ...rest) => (key.startsWith('bad') ? fail() : handler(key, ...rest))

/** Starts an instance, and lets it finish its first scan. */
async function start(options: Partial<KeyedStoreOptions<Lot>> = {}) {
  const server = await scene.startNode({ alarms: { mail }, ...options })
  const registration = await server.node.provide(Lots, {})
  nodes.push(server.node)
  await scene.net.settled()
  await scene.net.advance(1_500)
  return { ...server, registration }
}

async function probes() {
  return scene.net.run(Promise.all(nodes.map((node) => probe(scene.net, node, node))))
}

/** Returns the lines of one check, as `FAIL text` or `note text`. */
async function doctor(name: 'alarms' | 'faults' = 'alarms'): Promise<string[]> {
  return diagnose(await probes(), 'test', [])
    .filter(({ check }) => check === name)
    .map(({ ok, text }) => `${ok ? 'note' : 'FAIL'} ${text}`)
}

const NOTE = [expect.stringMatching(/^note the alarm 'mail' of 'lots' is due for \d+ keys?, the oldest for [^:]*$/)]
const FAILURE = [expect.stringMatching(/^FAIL the alarm 'mail' of 'lots'/)]

function writeOldMails(count: number, prefix: string): void {
  const time = (nodes[0]?.clock.wallTime() ?? 0) - 600_000
  for (let index = 0; index < count; index++) scene.write(`${prefix}${index}`, { $alarms: { mail: time } })
}

describe('the check alarms', () => {
  it('fails a minute after the handler has begun to fail for every key, and passes once it works again', async () => {
    const { node } = await start()
    scene.writeDueMails(50)
    await scene.net.advance(50_000)
    expect(await doctor()).toEqual([])
    await scene.net.advance(12_000)
    expect(await doctor()).toEqual([
      `FAIL the alarm 'mail' of 'lots' is due for 50 keys, the oldest for 65 s. On '${node.name}', it has failed for 50 new keys since it last succeeded: read the cause of the fault SERVICE_FAILED in the log`,
    ])
    expect(node.metrics()).toMatch(/^shoal_keyed_failing\{.*shoal_alarm="mail".*\} 50$/m)
    handler = removeMail
    await scene.net.advance(33_000)
    expect(await doctor()).toEqual([])
  })

  it.each([
    [9, NOTE],
    [10, FAILURE],
  ])('adds up %i failing keys of two instances, and does not count their backlog twice', async (count, lines) => {
    const servers = [await start(), await start()]
    writeOldMails(count, 'k')
    await scene.net.advance(3_000)
    for (const { node } of servers) expect(node.metrics()).toMatch(/^shoal_keyed_failing\{.*\} [1-8]$/m)
    expect(await doctor()).toEqual(lines)
    expect((await doctor())[0]).toContain(`due for ${count} keys, the oldest for 10 min`)
  })

  it('does not add up the bad keys of several instances while the handler succeeds on another instance', async () => {
    handler = removeMail
    const servers = [await start(), await start(), await start()]
    const ownedBy = (index: number, prefix: string): string[] =>
      Array.from({ length: 60 }, (_, count) => `${prefix}${count}`).filter(
        (key) => servers[0]?.node.getNodes(Lots, { key })[0] === servers[index]?.node.name,
      )
    for (const key of [...ownedBy(0, 'bad').slice(0, 6), ...ownedBy(1, 'bad').slice(0, 6)])
      scene.write(key, { $alarms: { mail: 1e12 } })
    scene.write(ownedBy(2, 'good')[0] as string, MAIL_DUE)
    await scene.net.advance(3_000)
    expect(await doctor()).toEqual(NOTE)
    for (const key of ownedBy(0, 'bad').slice(6, 10)) scene.write(key, MAIL_DUE)
    await scene.net.advance(3_000)
    expect(await doctor()).toEqual([expect.stringContaining(`On '${servers[0]?.node.name}', it has failed for 10 new`)])
  })

  it('fails for alarms that updates have set, and for a handler that hangs', async () => {
    handler = hang
    const { lots } = await start()
    for (let index = 0; index < 10; index++) await scene.net.run(lots.update(index, () => MAIL_DUE))
    await scene.net.advance(62_000)
    expect(await doctor()).toEqual(FAILURE)
  })

  it('still fails while another key waits because it has crashed its process, and names that alarm too', async () => {
    const { node, lots } = await start()
    for (let waitedFor = 0; waitedFor < 4; waitedFor++)
      void (scene.store as unknown as AttemptStore).recordAttempts(
        [{ key: 'huge', name: 'mail', waitedFor }],
        [],
        node.clock.wallTime(),
      )
    scene.write('huge', MAIL_DUE)
    await scene.net.run(lots.update('huge', (lot) => ({ ...lot, price: 1 })))
    writeOldMails(50, 'k')
    await scene.net.advance(15_000)
    expect(await doctor()).toEqual([expect.stringMatching(/^FAIL .* due for 51 keys.* failed for 50 new keys/)])
    expect(await doctor('faults')).toContainEqual(
      expect.stringMatching(/^note .*keyed state of 'lots': the alarm 'mail' is delayed.*crashes the process/),
    )
  })

  it('has only a note for keys that failed before the node started, even if updates reach them', async () => {
    scene.writeDueMails(25, 'bad')
    const { node, lots } = await scene.startNode({ alarms: { mail } })
    nodes.push(node)
    await scene.net.advance(31_000)
    await node.provide(Lots, {})
    for (let index = 0; index < 12; index++)
      await scene.net.run(lots.update(`bad${index}`, (lot) => ({ ...lot, price: 1 })))
    await scene.net.advance(70_000)
    expect(await doctor()).toEqual(NOTE)
  })

  it('has only a note for keys that have failed before the latest success', async () => {
    await start()
    writeOldMails(25, 'bad')
    await scene.net.advance(2_000)
    handler = removeMail
    scene.writeDueMails(1)
    await scene.net.advance(40_000)
    expect(await doctor()).toEqual(NOTE)
  })

  it('has only a note within 10 s of a success, as while a rate limit refuses most of a backlog', async () => {
    handler = removeMail
    await start()
    scene.writeDueMails(1)
    await scene.net.advance(1_500)
    writeOldMails(25, 'bad')
    await scene.net.advance(2_000)
    expect(await doctor()).toEqual(NOTE)
    await scene.net.advance(9_000)
    expect(await doctor()).toEqual(FAILURE)
  })

  it('has only a note if the new failures are under a minute late, beside one old key', async () => {
    scene.write('bad', { $alarms: { mail: 1e12 } })
    await start()
    scene.writeDueMails(50)
    await scene.net.advance(30_000)
    expect(await doctor()).toEqual(NOTE)
  })

  it('does not count the failures of an instance that has been drained', async () => {
    const { registration } = await start()
    writeOldMails(25, 'bad')
    await scene.net.advance(2_000)
    await start()
    await scene.net.run(registration.drain())
    await scene.net.advance(3_000)
    expect(await doctor()).toEqual(NOTE)
  })

  it('does not count the failed keys whose alarms have been removed', async () => {
    scene.writeDueMails(12, 'bad')
    const { lots } = await start()
    writeOldMails(12, 'k')
    await scene.net.advance(2_000)
    expect(await doctor()).toEqual(FAILURE)
    await scene.net.run(lots.update('k0', (lot = {}) => withAlarms(lot, { mail: undefined })))
    for (const key of ['k1', 'k2']) scene.write(key, {})
    await scene.net.advance(3_000)
    expect(await doctor()).toEqual(NOTE)
  })

  it('mentions a missing handler only if no other node has named the alarm', async () => {
    nodes.push((await scene.startNode()).node)
    writeOldMails(3, 'bad')
    await scene.net.advance(31_000)
    expect(await doctor()).toEqual([expect.stringMatching(/^note alarms of 'lots' that have no handler are due for 3/)])
    await start()
    expect(await doctor()).toEqual(NOTE)
  })
})

describe('the check faults', () => {
  it('shows a failing alarm, a newer shape and an invalid row, even after a slow query', async () => {
    const load = (key: string) => scene.net.sleep(key === 'slow' ? 1_500 : 0).then(() => scene.store.load(key))
    const { lots } = await start({ store: { ...scene.store, load } })
    scene.write('newer', {}, { shape: 1 })
    scene.write('cut', {}, { json: '{"cut' })
    scene.writeDueMails(1)
    await scene.net.advance(1_500)
    for (const key of ['newer', 'cut', 'slow']) await scene.net.run(lots.get(key).catch(() => {}))
    const lines = await doctor('faults')
    expect(
      lines.map((line) => /^note .*SERVICE_FAILED.*keyed state of 'lots': ([^;]*)/.exec(line)?.[1]).sort(),
    ).toEqual([
      'a row could not be parsed or migrated from shape 0',
      'a row has shape 1, but the migrations of this release end at shape 0',
      "the alarm 'mail' failed, and will run again",
      "the store's load takes over 1000 ms",
    ])
  })

  it('has one note for a fault that several nodes have repeated', async () => {
    const servers = [await start(), await start()]
    scene.writeDueMails(20)
    await scene.net.advance(45_000)
    const [line, ...others] = await doctor('faults')
    expect(others).toEqual([])
    for (const { node } of servers) expect(line?.split(`'${node.name}'`)).toHaveLength(2)
  })
})

it("a report has no key, no text of a handler's error and no alarm name that only a row knows", async () => {
  await start()
  scene.write('secret-key', MAIL_DUE)
  scene.write('secret-user', { $alarms: { 'remind-secret-name': 0 } })
  await scene.net.advance(65_000)
  expect(scene.faultLines().join()).toContain('remind-secret-name')
  const [{ report } = { report: undefined }] = await probes()
  expect(report).toMatchObject({ keyedFaults: [{ kind: 'alarm-failed' }] })
  expect(JSON.stringify(report)).not.toContain('secret')
})
