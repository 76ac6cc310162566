/** Tests the control methods of a node in virtual time, and the logic of the commands that use them. */
import { afterEach, expect, it } from 'vitest'
import { Emitter } from '../../../src/base/emitter.ts'
import { parseValue } from '../../../src/cli/commands/call.ts'
import { nextRotationStep } from '../../../src/cli/keys/rotation-plan.ts'
import { createSuggest } from '../../../src/cli/suggestion.ts'
import type { ShoalNode } from '../../../src/index.ts'
import type { FaultBatch } from '../../../src/node/diagnostics/fault-log.ts'
import { runOnce } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let network: TestNetwork

async function start(...names: string[]): Promise<ShoalNode[]> {
  network = createTestNetwork({ seed: 1 })
  const nodes: ShoalNode[] = []
  for (const name of names) nodes.push((await network.node({ name })).on('fault', () => {}))
  await network.settled()
  return nodes
}

function control(node: ShoalNode, method: string, ...args: unknown[]): Promise<unknown> {
  return network.run(node.call('shoal.node', method, args, { nodes: [node.name] }))
}

const statesOf = (node: ShoalNode): string[] =>
  Object.entries(node.health().services).map(([name, { status }]) => `${name} ${status}`)
const stateOf = (node: ShoalNode, name: string): string | undefined =>
  node.members().find((each) => each.name === name)?.state

afterEach(() => network?.close())

it('drain also covers services that start later, and resume leaves paused and stopped services alone', async () => {
  const [api, web] = (await start('api', 'web')) as [ShoalNode, ShoalNode]
  const provide = (name: string) => network.run(api.provide(name, { get: () => 1 }))
  const [before, during, stopped, back] = [
    await provide('before'),
    await provide('during'),
    await provide('stopped'),
    await provide('back'),
  ]
  await network.run(Promise.all([before.pause(), back.pause()]))
  await control(api, 'drain')
  await network.run(
    Promise.all([during.pause(), stopped.deactivate(), back.resume(), api.provide('late', { get: () => 1 })]),
  )
  await network.advance(2_000)
  expect([...web.getServices().running.keys()]).toEqual([])
  await expect(network.run(web.callCb('late', 'get', [], { nodes: ['api'] }))).rejects.toMatchObject({
    code: 'DRAINING',
    executed: 'no',
  })
  expect(api.health()).toMatchObject({ ready: false, drained: true })
  await control(api, 'resume')
  await network.advance(2_000)
  expect(statesOf(api)).toEqual(['before paused', 'during paused', 'stopped stopped', 'back running', 'late running'])
  expect([...web.getServices().running.keys()].sort()).toEqual(['back', 'late'])
  expect(api.health().ready).toBe(true)
})

it('health checks continue during a drain, but do not end it, and resume does not clear a failure', async () => {
  const [api] = (await start('api')) as [ShoalNode]
  let isHealthy = true
  await network.run(api.provide('users', {}, { healthCheck: () => isHealthy }))
  await control(api, 'drain', 'users')
  expect(api.health().ready).toBe(true)
  for (const [healthy, status] of [
    [false, 'failed'],
    [true, 'draining'],
    [false, 'failed'],
  ] as const) {
    isHealthy = healthy
    await network.until(() => statesOf(api)[0] === `users ${status}`, { timeout: 120_000 })
  }
  await control(api, 'resume', 'users')
  expect(statesOf(api)).toEqual(['users failed'])
})

it('a drained node still receives events and still provides shoal/once', async () => {
  const [api, web] = (await start('api', 'web')) as [ShoalNode, ShoalNode]
  await network.run(api.subscribe('price.changed', () => {}))
  await network.run(runOnce(api, 'job', () => {}))
  await control(api, 'drain')
  await network.advance(2_000)
  expect(web.getNodes('shoal.once')).toEqual(['api'])
  expect(await network.run(web.publish('price.changed'))).toBe(1)
  await expect(control(api, 'drain', 'shoal.events')).rejects.toThrow('not among the services')
})

it('gossip does not bring back a forgotten member, but the member can rejoin after a restart', async () => {
  const [informed, uninformed, gone] = (await start('told', 'untold', 'gone')) as [ShoalNode, ShoalNode, ShoalNode]
  await network.run(gone.provide('users', { get: () => 1 }))
  await network.advance(2_000)
  expect([await control(informed, 'forget', 'gone'), await control(informed, 'forget', 'told')]).toEqual([
    'alive',
    'alive',
  ])
  network.crash(gone)
  await network.until(() => stateOf(informed, 'gone') === 'dead')
  expect(await control(informed, 'forget', 'gone')).toBe(null)
  const events: string[] = []
  informed.on('member', ({ member }) => events.push(member.name))
  await network.run(informed.join([uninformed.address]))
  await network.advance(120_000)
  expect([stateOf(informed, 'gone'), stateOf(uninformed, 'gone'), events]).toEqual([undefined, 'dead', []])
  const again = await network.node({ name: 'gone' })
  await network.run(again.provide('users', { get: () => 2 }))
  await network.settled()
  expect(await network.run(informed.remote('users', 'get', []))).toBe(2)
})

it('a member that was forgotten during a partition returns when the partition heals', async () => {
  const [a, b, far] = (await start('a', 'b', 'far')) as [ShoalNode, ShoalNode, ShoalNode]
  network.partition([a, b], [far])
  await network.until(() => [a, b].every((node) => stateOf(node, 'far') === 'dead'), { timeout: 120_000 })
  expect([await control(a, 'forget', 'far'), await control(b, 'forget', 'far')]).toEqual([null, null])
  network.heal()
  await network.until(() => [a, b].every((node) => stateOf(node, 'far') === 'alive'), { timeout: 120_000 })
})

it('a slow reader of faults learns how many it missed, and a waiting reader does not delay leave', async () => {
  const [api, ops] = (await start('api', 'ops')) as [ShoalNode, ShoalNode]
  const read = (after: number) => ops.streamCb<FaultBatch>('shoal.node', 'faults', [after], { nodes: ['api'] }).next()
  for (let count = 0; count < 1_000; count++) api.report(new Error(`${count}`.padEnd(5_000)))
  const batch = (await network.run(read(0))).value as FaultBatch
  expect([batch.faults.length, batch.missed, batch.faults[0]?.message]).toEqual([100, 900, '900'.padEnd(2_000)])
  const waiting = read(batch.count)
  await network.advance(100)
  const startedAt = network.now()
  await network.run(api.leave({ drain: 20_000 }))
  expect(network.now() - startedAt).toBeLessThan(3_000)
  expect((await network.run(waiting)).value).toMatchObject({ faults: [] })
})

it('a fault still counts as unhandled if only the fault log receives it', () => {
  const received: string[] = []
  const emitter = new Emitter<{ fault: Error }>(['fault'], () => received.push('unheard'))
  emitter.watchFaults(() => received.push('watcher'))
  emitter.emit('fault', new Error('x'))
  expect(received).toEqual(['watcher', 'unheard'])
})

it('a key rotation starts a round only after every known node has finished the previous round', () => {
  const has = (node: string, keys: string[], live: string[] = []) => ({ node, value: { keys, live, dead: [] } })
  const step = (...survey: Parameters<typeof nextRotationStep>[0]) =>
    nextRotationStep(survey, { newKey: 'new', oldKeys: ['old'], ignoresDead: false }, createSuggest())
  expect(step(has('a', ['new', 'old']), has('b', ['old']))).toEqual({ type: 'add', nodes: ['b'] })
  expect(step(has('a', ['new']), has('b', ['old', 'new']))).toEqual({ type: 'use', nodes: ['b'] })
  expect(step(has('a', ['new', 'old'], ['a', 'stranger'])).type).toBe('unsettled')
  expect(step(has('a', ['old']), { node: 'b', error: { code: 'OLDER', message: '', executed: 'no' } }).type).toBe(
    'stop',
  )
  expect(step(has('a', ['new', 'of another operator'])).type).toBe('done')
})

it('parseValue rejects a number that would lose precision', () => {
  for (const text of ['9007199254740992', '0.1', '-0', '1.50', '1e21', '1E-7', '0.0', '{"id":"9007199254740993\\"1"}'])
    expect(parseValue(text)).toEqual(JSON.parse(text))
  for (const text of ['9007199254740993', '{"a":[12345678901234567000]}', '0.12345678901234567891', '1e400', '1e-400'])
    expect(() => parseValue(text)).toThrow('would be rounded')
})
