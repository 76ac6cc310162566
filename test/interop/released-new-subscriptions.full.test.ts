/** New subscriptions in chains of calls that pass through version 1.0.0, on real sockets. */
import { expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.js'
import { importRelease, isInHistory } from '../support/package/released-versions.js'
import { until } from '../support/until.js'

const RELEASE = '1.0.0'

it.skipIf(!isInHistory(RELEASE)).each([
  { released: 'web', method: 'start' },
  { released: 'relay', method: 'start' },
  { released: 'jobs', method: 'run' },
])('new subscriptions receive the event of their next call if $released runs 1.0.0', async ({ released, method }) => {
  const nodes: current.ShoalNode[] = []
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.close()))))
  async function start(name: string): Promise<current.ShoalNode> {
    const shoal = name === released ? await importRelease(RELEASE) : current
    const node = await shoal.createNode({
      cluster: 'mixed',
      bind: '127.0.0.1:0',
      name,
      seeds: nodes.map(({ address }) => address),
    })
    nodes.push(node)
    node.on('fault', () => {}) // The nodes close before the last event is confirmed.
    await Promise.all(Array.from({ length: 100 }, (_, user) => node.subscribe(`user.${user}.inbox`, () => {})))
    return node
  }
  const [web, relay, jobs] = [await start('web'), await start('relay'), await start('jobs')]
  const received: string[] = []
  const run = (topic: string): Promise<number> => jobs.publish(topic)
  await jobs.provide('jobs', { run, start: (topic: string) => void setImmediate(() => run(topic)) })
  await relay.provide('relay', {
    async run(topic: string) {
      await relay.subscribe(topic, () => received.push(`relay ${topic}`))
      await relay.callCb('jobs', method, [topic])
    },
  })
  await Promise.all([web.waitForServices(['relay']), relay.waitForServices(['jobs'])])

  // A publisher of version 1.0.0 waits only for the newest subscription in a chain.
  const expected: string[] = []
  for (const topic of ['a', 'b', 'c']) {
    if (released !== 'jobs') await web.subscribe(topic, () => received.push(`web ${topic}`))
    await web.callCb('relay', 'run', [topic])
    expected.push(`relay ${topic}`, ...(released === 'jobs' ? [] : [`web ${topic}`]))
  }
  await until('all events have arrived', () => received.length >= expected.length, { show: () => received })
  expect(received.sort()).toEqual(expected.sort())
})
