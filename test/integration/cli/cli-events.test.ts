/** Tests the `publish` and `listen` commands against a node on loopback. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { publishEvent } from '../../../src/cli/commands/publish.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { until } from '../../support/until.ts'

let node: ShoalNode
const run = (words: readonly string[], screen = recordingScreen()): Promise<void> =>
  runCli(words, { SHOAL_SEEDS: node.address, SHOAL_CLUSTER: 'shop' }, screen)

beforeEach(async () => {
  node = await createNode({ cluster: 'shop', name: 'api-1', bind: '127.0.0.1:0' })
})
afterEach(() => node.close())

it('listen prints events with control characters escaped, and leaves the cluster on Ctrl-C', async () => {
  const screens = [recordingScreen(), recordingScreen()] as const
  const listening = [run(['listen', 'orders.*'], screens[0]), run(['listen', '**', '--json'], screens[1])]
  await until('both listen', () => node.getNodes('shoal.events').length === 2)
  await node.publish('orders.placed', { id: '\u001b[2J' })
  await until('both have received it', () => screens.every(({ printed }) => printed.length === 1))
  expect(screens[0].printed[0]).toMatch(/^\d\d:\d\d:\d\d {2}orders\.placed {2}api-1 {2}\{"id":"\\u001b\[2J"\}$/)
  expect(JSON.parse(screens[1].printed[0] ?? '')).toMatchObject({ event: 'orders.placed', publisher: 'api-1' })
  for (const screen of screens) screen.interrupt()
  await Promise.all(listening)
  await until('both have left', () => node.members().filter(({ state }) => state === 'left').length === 2)
})

it('listen names the address that publishers must reach', async () => {
  const screen = recordingScreen()
  const listening = run(['listen', 'orders.*', '--name', 'listener'], screen)
  await until('it listens', () => node.getNodes('shoal.events').length === 1)
  const { rpcAddress } = node.members().find(({ name }) => name === 'listener')!
  screen.interrupt()
  await listening
  expect(screen.notes).toContainEqual(expect.stringContaining(`must reach ${rpcAddress} over TCP`))
})

it('listen adopts neither the events nor the records of a node that leaves', async () => {
  const screen = recordingScreen()
  const listening = run(['listen', 'audit.*'], screen)
  await until('it listens', () => node.getNodes('shoal.events').length === 1)
  const letters: unknown[] = []
  node.on('fault', () => {}).onDeadLetter(({ data }) => letters.push(data))
  await (await node.subscribe('orders.placed', () => {}, { group: 'mailer', retries: 1 })).stop()
  await node.publish('orders.placed', 1)
  const copies = await node.handOver('shoal.once', [{ data: 'report', ttl: 60_000 }])
  await node.shutdown({ drain: 0 })
  screen.interrupt()
  await listening
  expect({ copies, letters }).toEqual({ copies: 0, letters: [1] })
})

it('publish prints who accepted the event, and waits until a group with retries has handled it', async () => {
  const received: unknown[] = []
  const handle = (order: unknown, _event: string, { retry }: { retry: number }): void => {
    if (retry === 0) throw new Error('no mail server')
    received.push(order)
  }
  node.on('fault', () => {})
  await node.subscribe('orders.placed', handle, { group: 'mailer', retries: 2 })
  const screen = recordingScreen()
  await run(['publish', 'orders.placed', '{"id":"42"}'], screen)
  expect(screen.printed).toEqual(['taken by 1; groups: mailer'])
  expect(received).toEqual([{ id: '42' }])
})

it('publish fails if the event is lost before other subscribers have answered', async () => {
  let tries = 0
  const fail = (): never => {
    tries++
    throw new Error('no mail server')
  }
  node.on('fault', () => {})
  await node.subscribe('orders.placed', fail, { group: 'mailer', retries: 1 })
  const untilLost = async (): Promise<boolean> => {
    await until('both attempts have failed', () => tries === 2)
    return true
  }
  await using slow = await createNode({
    cluster: 'shop',
    name: 'api-2',
    bind: '127.0.0.1:0',
    seeds: [node.address],
    authorize: untilLost,
  })
  await slow.subscribe('orders.*', () => {})
  await until('it is known', () => node.getNodes('shoal.events').length === 2)
  await expect(run(['publish', 'orders.placed', '1'])).rejects.toMatchObject({
    message: expect.stringContaining('no mail server'),
    exitCode: 1,
  })
})

it('publish fails if a group has not handled the event in time, and says that another node has adopted it', async () => {
  node.on('fault', () => {})
  await node.subscribe('orders.placed', () => new Promise(() => {}), { group: 'mailer', retries: 1 })
  const client = { source: { address: node.address }, live: [] }
  const settings = { cluster: 'shop', event: 'orders.placed', data: 1, handledMs: 1 }
  await expect(publishEvent(client as never, recordingScreen(), settings as never)).rejects.toMatchObject({
    message: expect.stringContaining('another node keeps trying'),
    exitCode: 1,
  })
  expect(node.inspect().events.adopted).toBe(1)
})

it.each([
  ['an event that nobody takes', ['publish', 'orders.paid'], "no subscriber accepted 'orders.paid'", 1],
  ['data that are no JSON', ['publish', 'orders.paid', 'x'], 'a string needs its own quotes', 2],
])('publish fails for %s', async (_what, words, message, exitCode) => {
  await expect(run(words)).rejects.toMatchObject({ message: expect.stringContaining(message), exitCode })
})
