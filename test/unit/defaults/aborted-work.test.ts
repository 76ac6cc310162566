/** Event handlers, jobs and workers whose signal is aborted, with and without the option `defaults`. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, type DeadLetter, type ShoalNode } from '../../../src/index.js'
import { type KeepOptions, keepOne, runOnce, type WorkContext } from '../../../src/once/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

const WITH = { defaults: '1.5' } as const
const WITHOUT = {}
type Options = Partial<typeof WITH>

let net: TestNetwork
let faults: Error[]

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  faults = []
})
afterEach(() => net.close())

async function start(options: Options): Promise<ShoalNode> {
  const node = await net.node(options)
  node.on('fault', (fault) => faults.push(fault))
  return node
}

describe('distrustsAbortedWork', () => {
  /** Publishes one event to a handler that has 100 ms and one retry. Only the subscriber gets the options. */
  async function deliver(options: Options, handler: (node: ShoalNode) => Promise<unknown>) {
    const [publisher, subscriber] = [await start(WITHOUT), await start(options)]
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
    expect(await deliver(WITH, returnAtAbort)).toMatchObject({
      attempts: 2,
      deadLetters: [{ reason: 'retries-exhausted', message: expect.stringContaining("raise the option 'timeout'") }],
    })
  })

  it('counts such an attempt as a success without the option', async () => {
    expect(await deliver(WITHOUT, returnAtAbort)).toEqual({ attempts: 1, deadLetters: [] })
  })

  it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
    ['reads its signal and returns in time', async () => currentCall()?.signal.aborted],
    ['is late and never reads its signal', () => net.sleep(200)],
    [
      'is late and ignores the failure of a nested call',
      (node) => net.sleep(200).then(() => node.callCb('audit', 'write', []).catch(() => {})),
    ],
  ])('does not repeat a handler that %s', async (_, handler) => {
    expect(await deliver(WITH, handler)).toEqual({ attempts: 1, deadLetters: [] })
  })

  /** Shuts a node down while it runs a job, for which a second node has called `runOnce` too. */
  async function interrupt(options: Options, job: (context: WorkContext) => Promise<string>, retry = true) {
    const [first, second] = [await start(options), await start(options)]
    await net.run(Promise.all([first, second].map((node) => runOnce(node, `join:${node.name}`, () => {}))))
    await net.settled()
    const interrupted = runOnce(first, 'export:1', job, { retry })
    await net.advance(200)
    const standby = runOnce(second, 'export:1', job, { retry })
    await net.advance(200)
    await net.run(first.shutdown())
    return net.run(Promise.all([interrupted, standby]))
  }

  async function exportPages({ signal }: WorkContext): Promise<string> {
    for (let page = 0; page < 20 && !signal.aborted; page++) await net.sleep(100)
    return signal.aborted ? 'some pages' : 'all pages'
  }

  it('lets another node repeat a job that returns at the abort', async () => {
    expect(await interrupt(WITH, exportPages)).toEqual([
      { ran: false, reason: 'aborted', message: expect.stringContaining('runs it again') },
      { ran: true, value: 'all pages' },
    ])
  })

  it('reports NOT_RUN for such a job without retry, and gives the remedy', async () => {
    const [result] = await interrupt(WITH, exportPages, false)
    expect(result).toEqual({ ran: false, reason: 'aborted', message: expect.stringContaining("set 'retry'") })
    expect(faults).toMatchObject([{ code: 'NOT_RUN', reason: 'aborted' }])
  })

  it('counts such a job as a success without the option', async () => {
    expect(await interrupt(WITHOUT, exportPages)).toEqual([{ ran: true, value: 'some pages' }, { ran: false }])
  })

  it('does not repeat a job that never reads its signal and finishes during the drain', async () => {
    const results = await interrupt(WITH, () => net.sleep(2_000).then(() => 'all pages'))
    expect(results).toEqual([{ ran: true, value: 'all pages' }, { ran: false }])
  })
})

describe('abortsFailedWorkers', () => {
  it.each<[string, Options, KeepOptions, boolean]>([
    ['aborts the signal of a failed attempt', WITH, {}, true],
    ['yields to abortOnFailure: false', WITH, { abortOnFailure: false }, false],
    ['leaves that signal alone without the option', WITHOUT, {}, false],
  ])('%s', async (_, options, keepOptions, isAborted) => {
    const signals: AbortSignal[] = []
    const fail = ({ signal }: WorkContext): never => {
      signals.push(signal)
      throw new Error('the queue is down')
    }
    await keepOne(await start(options), 'relay', fail, keepOptions)
    await net.until(() => signals.length === 2)
    expect(signals[0]?.aborted).toBe(isAborted)
    expect(faults[0]?.message.includes('abortOnFailure')).toBe(!isAborted)
  })
})
