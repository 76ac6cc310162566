/** Event handlers whose signal is aborted by their timeout or by a drain. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, type DeadLetter, defineService, event, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
})
afterEach(() => net.close())

/** Publishes one event to a handler that has 100 ms and one retry. */
async function deliver(handler: (node: ShoalNode) => Promise<unknown>) {
  const [publisher, subscriber] = [await net.node(), await net.node()]
  for (const node of [publisher, subscriber]) node.on('fault', () => {})
  const deadLetters: DeadLetter[] = []
  let attempts = 0
  publisher.onDeadLetter((letter) => deadLetters.push(letter))
  const countAttempt = (): Promise<unknown> => {
    attempts++
    return handler(subscriber)
  }
  await net.run(subscriber.subscribe('report.due', countAttempt, { group: 'reports', retries: 1, timeout: 100 }))
  await net.settled()
  await net.run(publisher.publish('report.due', 1))
  await net.advance(3_000)
  return { attempts, deadLetters }
}

async function returnAtAbort(): Promise<void> {
  while (!currentCall()?.signal.aborted) await net.sleep(30)
}

it('fails the attempt of a handler that returns at the abort, and gives the remedy', async () => {
  expect(await deliver(returnAtAbort)).toMatchObject({
    attempts: 2,
    deadLetters: [{ reason: 'retries-exhausted', message: expect.stringContaining("raise the option 'timeout'") }],
  })
})

it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
  ['reads its signal and returns in time', async () => currentCall()?.signal.aborted],
  ['is late and never reads its signal', () => net.sleep(200)],
  [
    'is late and ignores the failure of a nested call',
    (node) => net.sleep(200).then(() => node.callCb('audit', 'write', []).catch(() => {})),
  ],
])('does not repeat a handler that %s', async (_, handler) => {
  expect(await deliver(handler)).toEqual({ attempts: 1, deadLetters: [] })
})

describe('a handler whose node drains', () => {
  const Reports = defineService('reports', { version: '1.0.0' }, { due: event<number>({ groups: ['printer'] }) })
  type Work = (drainSignal: () => AbortSignal) => Promise<unknown>

  /** Replaces the only member of a group while it handles an event. */
  async function deploy(work: Work, retries: number) {
    const [publisher, old, next] = [await net.node(), await net.node(), await net.node()]
    for (const node of [publisher, old]) node.on('fault', () => {})
    const deadLetters: string[] = []
    let repeats = 0
    publisher.onDeadLetter(({ message }) => deadLetters.push(message))
    const options = { group: 'printer', retries }
    await net.run(old.subscribe('reports.due', () => work(() => currentCall()!.drainSignal), options))
    await net.settled()
    await net.run(publisher.publish(Reports.events.due, 1))
    await net.run(next.subscribe('reports.due', () => repeats++, options))
    await net.advance(500)
    await net.run(old.shutdown())
    await net.advance(10_000)
    return { repeats, deadLetters }
  }

  const returnAtDrain: Work = async (drainSignal) => {
    while (!drainSignal().aborted) await net.sleep(30)
  }
  const throwAtDrain: Work = async (drainSignal) => {
    for (;;) await net.sleep(30).then(() => drainSignal().throwIfAborted())
  }

  it.each<[string, Work]>([
    ['returns at drainSignal', returnAtDrain],
    ['throws at drainSignal', throwAtDrain],
    ['catches the error of throwIfAborted', (drainSignal) => throwAtDrain(drainSignal).catch(() => {})],
  ])('is repeated by another member if it %s', async (_, work) => {
    expect(await deploy(work, 1)).toEqual({ repeats: 1, deadLetters: [] })
  })

  it('causes a dead letter if it returns at drainSignal and its group has no retries', async () => {
    expect(await deploy(returnAtDrain, 0)).toEqual({
      repeats: 0,
      deadLetters: [expect.stringContaining('check drainSignal only with throwIfAborted()')],
    })
  })

  it.each<[string, Work]>([
    ['never reads drainSignal', () => net.sleep(2_000)],
    ['returns before the drain', async (drainSignal) => drainSignal().aborted],
    [
      'has passed throwIfAborted before its work',
      (drainSignal) => {
        drainSignal().throwIfAborted()
        return net.sleep(2_000)
      },
    ],
  ])('has finished if it %s', async (_, work) => {
    expect(await deploy(work, 1)).toEqual({ repeats: 0, deadLetters: [] })
  })
})
