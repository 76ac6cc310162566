/** `shoal doctor` in a network that blocks UDP between some hosts. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { it } from 'vitest'
import { between, networkMissing } from '../../harness/switched-hosts.ts'
import { NetworkedNodes } from '../support/network/networked-nodes.ts'
import { until } from '../support/until.ts'

const UDP = 'meta l4proto udp drop'
const OPERATOR = 4
/** `npm run test:full` builds this file first. */
const PROGRAM = fileURLToPath(new URL('../../dist/cli.js', import.meta.url))

it.skipIf(networkMissing() !== undefined)(
  'reports between which nodes and in which direction UDP is blocked',
  async () => {
    await NetworkedNodes.use({ hosts: 3, spare: 1, node: { cluster: 'shop' } }, async ({ network }) => {
      const at = (host: number) => `${network.address(host)}:7946`
      const problems = async (): Promise<string[]> => {
        const words = [process.execPath, PROGRAM, 'doctor', '--json', '--cluster', 'shop', '--seed', at(1)]
        const [command = '', ...args] = [...network.enter(OPERATOR), ...words]
        const { stdout } = await promisify(execFile)(command, args).catch((error: { stdout: string }) => error)
        const findings = stdout
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line))
        return findings.flatMap(({ check, ok, text }) => (ok ? [] : [`${check}: ${text}`]))
      }
      const untilFound = async (what: string, expected: readonly string[]): Promise<void> => {
        let found: readonly string[] = []
        const poll = async (): Promise<boolean> => {
          found = await problems()
          return found.join('\n') === expected.join('\n')
        }
        await until(what, poll, { within: 90_000, show: () => found })
      }

      await untilFound('the healthy cluster has no findings', [])
      for (const [from, to] of [[2, 3] as const, [3, 2] as const]) {
        network.fault(between([from], [to], UDP))
        const oneWay = `udp: UDP from 'h${from}' does not reach 'h${to}': allow it from ${at(from)} to ${at(to)}`
        await untilFound('the way that is blocked is named', [oneWay])
      }
      network.fault(between([2], [3], UDP), between([3], [2], UDP))
      const pair = `udp: 'h2' and 'h3' do not reach each other over UDP in either direction: allow UDP from ${at(2)} to ${at(3)}, and back`
      await untilFound('both ways are named', [pair])
      network.heal()
      await untilFound('all is well again', [])
      network.fault(between([OPERATOR], [2], UDP))
      const there = `udp: 'h2' responds over TCP, but receives no UDP from this machine: allow UDP from this machine to ${at(2)}, and back`
      await untilFound('the lost requests are reported', [there])
      network.fault(between([2], [OPERATOR], UDP))
      const back = `udp: 'h2' receives UDP from this machine, but its replies are lost: allow UDP from ${at(2)} to this machine`
      await untilFound('the lost replies are reported', [back])
    })
  },
)
