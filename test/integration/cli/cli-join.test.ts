/** Tests the commands that join the cluster as a member, against a cluster without keys. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.js'
import { CliCluster } from '../../support/cli/cli-cluster.js'
import { recordingScreen } from '../../support/cli/recording-screen.js'
import { until } from '../../support/until.js'

const cluster = new CliCluster()
let node: ShoalNode

beforeEach(async () => {
  node = await cluster.start('api')
})
afterEach(() => cluster.close())

describe.each([
  ['to loopback', {}],
  // An application refuses to start with these variables, unless it has keys or is insecure.
  ['to all interfaces', { SHOAL_BIND: '0.0.0.0:0', SHOAL_ADVERTISE: '127.0.0.1' }],
])('a command that binds %s', (_where, env) => {
  it('publish delivers its event', async () => {
    const received: unknown[] = []
    await node.subscribe('placed', (order) => void received.push(order))
    expect(await cluster.shoal('publish placed 42', env)).toMatchObject({ code: 0 })
    await until('the subscriber has run', () => received.length > 0)
    expect(received).toEqual([42])
  })

  it('listen prints an event', async () => {
    const screen = recordingScreen()
    const listening = cluster.shoal('listen placed --json', env, screen)
    await Promise.race([listening, until('the command listens', () => node.getNodes('shoal.events').length === 1)])
    expect(await node.publish('placed', 42)).toBe(1)
    await until('the command has printed the event', () => screen.printed.length > 0)
    screen.interrupt()
    expect(await listening).toMatchObject({ code: 0, out: expect.stringContaining('"data":42') })
  })

  it('bench --join measures its join and its leave', async () => {
    const { code, out, err } = await cluster.shoal('bench --join --calls 1 --json', env)
    expect(code, err).toBe(0)
    expect(JSON.parse(out).summary).toMatchObject({ joinMs: expect.any(Number), leaveMs: expect.any(Number) })
  })
})
