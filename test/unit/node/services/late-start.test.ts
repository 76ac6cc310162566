/** Whether the stop hook undoes a start that succeeds after the service was provided again. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { Registration, ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { gate } from '../../../support/until.ts'

let net: TestNetwork
let node: ShoalNode
let faults: string[]

beforeEach(async () => {
  net = createTestNetwork({ seed: 1 })
  faults = []
  node = (await net.node()).on('fault', ({ message }) => faults.push(message))
})
afterEach(() => net.close())

/** The first start times out, and succeeds after the second start and `change`. */
async function startLate(
  firstStop: () => void,
  secondStop: () => void,
  change: (second: Registration) => unknown = () => {},
): Promise<void> {
  const connected = gate()
  const first = node.provide('db', {}, { startTimeout: 1_000, start: () => connected.opened, stop: firstStop })
  await expect(net.run(first)).rejects.toMatchObject({ code: 'SERVICE_FAILED' })
  const second = await net.run(node.provide('db', {}, { start: () => {}, stop: secondStop }))
  await net.run(Promise.resolve(change(second)))
  connected.open()
  await net.advance(1_000)
}

it.each<[string, (second: Registration) => unknown]>([
  ['running', () => {}],
  ['paused', (second) => second.pause()],
  ['drained', (second) => second.drain()],
])('a late start is not undone if a %s service has the same stop hook', async (_status, change) => {
  const stop = vi.fn()
  await startLate(stop, stop, change)
  expect(stop).not.toHaveBeenCalled()
  expect(faults.at(-1)).toMatch(/is not undone.*raise startTimeout/)
})

it('a late start is undone by its own stop hook if the running service has another', async () => {
  const [first, second] = [vi.fn(), vi.fn()]
  await startLate(first, second)
  expect([first.mock.calls.length, second.mock.calls.length]).toEqual([1, 0])
})

it.each<[string, (second: Registration) => unknown]>([
  ['is deactivated', (second) => second.deactivate()],
  ['has left with its node', () => node.leave()],
])('a late start is undone if the service with the same stop hook %s', async (_status, change) => {
  const stop = vi.fn()
  await startLate(stop, stop, change)
  expect(stop).toHaveBeenCalledTimes(2)
})
