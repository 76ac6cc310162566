/** The commands that join a cluster without keys from another host, for which they must bind beyond loopback. */
import { execFile, type PromiseWithChild } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { GOSSIP_PORT, NetworkedNodes } from '../support/network/networked-nodes.ts'
import { loggedTicks } from '../support/nodes/event-logs.ts'
import { temporaryFolder } from '../support/temporary-file.ts'
import { until } from '../support/until.ts'

const [NODE, LISTENER, OPERATOR] = [1, 2, 3]
/** `npm run test:full` builds this file first. */
const PROGRAM = fileURLToPath(new URL('../../dist/cli.js', import.meta.url))

describe.skipIf(networkMissing() !== undefined)('in a cluster without keys', () => {
  let nodes: NetworkedNodes

  beforeAll(async () => {
    nodes = await NetworkedNodes.make({ hosts: 1, spare: 2, node: { cluster: 'shop' } })
  })
  afterAll(() => nodes?.remove())

  /** Rejects if the command fails. */
  function shoal(host: number, line: string): PromiseWithChild<{ stdout: string }> {
    const options = ['--cluster', 'shop', '--seed', `${nodes.network.address(NODE)}:${GOSSIP_PORT}`, '--timeout', '20']
    const [command = '', ...args] = [...nodes.network.enter(host), process.execPath, PROGRAM, ...line.split(' ')]
    const running = promisify(execFile)(command, [...args, ...options])
    onTestFinished(() => void running.child.kill('SIGKILL'))
    return running
  }

  it('listen prints an event', async () => {
    const listening = shoal(LISTENER, 'listen placed --json --name listener')
    let output = ''
    listening.child.stdout?.on('data', (chunk) => (output += chunk))
    await Promise.race([
      listening,
      nodes.untilViews(
        'the command listens',
        [NODE],
        ({ services }) => !!services['shoal.events']?.includes('listener'),
        60_000,
      ),
    ])
    await shoal(OPERATOR, 'publish placed 42')
    await until('the command has printed the event', () => output.endsWith('\n'))
    listening.child.kill('SIGINT')
    expect(JSON.parse((await listening).stdout)).toMatchObject({ event: 'placed', data: 42 })
  })

  it('publish delivers an event to a node', async () => {
    const folder = temporaryFolder()
    await nodes.at(NODE).request('hearTicks', folder, undefined)
    await shoal(OPERATOR, 'publish tick 42')
    await until('the subscriber has run', () => loggedTicks(folder, '').length > 0)
    expect(loggedTicks(folder, '')).toEqual([42])
  })

  it('bench --join measures its join and its leave', async () => {
    const { stdout } = await shoal(OPERATOR, 'bench --join --calls 1 --json')
    expect(JSON.parse(stdout).summary).toMatchObject({ joinMs: expect.any(Number), leaveMs: expect.any(Number) })
  })
})
