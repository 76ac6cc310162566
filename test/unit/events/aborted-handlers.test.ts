/** Event handlers whose signal is aborted by their timeout. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { currentCall, type DeadLetter, type ShoalNode } from '../../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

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
