/** A cluster of nodes on loopback, with a helper that runs CLI commands against it in this process as an operator. */

import type { CliError } from '../../../src/cli/cli-error.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import type { Environment } from '../../../src/node/options/environment.ts'
import { until } from '../until.ts'
import { type RecordingScreen, recordingScreen } from './recording-screen.ts'
import { OPERATOR_TOKEN, runCli } from './run-cli.ts'

export interface Outcome {
  readonly code: number
  /** The output on stdout. `err` holds the notes and the error message. */
  readonly out: string
  readonly err: string
}

export class CliCluster {
  readonly nodes: ShoalNode[] = []
  /** The encryption keys for nodes that start from now on, and for commands. */
  keys: readonly string[] | undefined
  readonly #all: ShoalNode[] = []

  /** Starts a node, and resolves when all nodes see it as alive. */
  async start(name: string, options: NodeOptions = {}): Promise<ShoalNode> {
    const seeds = this.nodes.slice(0, 1).map(({ address }) => address)
    const keys = this.keys === undefined ? {} : { keys: this.keys }
    const own = { cluster: 'shop', name, bind: '127.0.0.1:0', seeds, operators: { tokens: [OPERATOR_TOKEN] } }
    const node = await createNode({ ...own, ...keys, ...options })
    this.#all.push(node.on('fault', () => {}))
    this.nodes.push(node)
    await this.waitForState(name, 'alive')
    return node
  }

  async crash(node: ShoalNode): Promise<void> {
    this.nodes.splice(this.nodes.indexOf(node), 1)
    await node.close()
    await this.waitForState(node.name, 'dead')
  }

  async waitForState(name: string, state: string): Promise<void> {
    const sees = (node: ShoalNode): boolean => node.members().some((each) => each.name === name && each.state === state)
    await until(`all see ${name} ${state}`, () => this.nodes.every(sees))
  }

  /** Runs a command and returns its exit code and output. Never rejects. */
  async shoal(
    line: string | readonly string[],
    env: Environment = {},
    screen: RecordingScreen = recordingScreen(),
  ): Promise<Outcome> {
    const own = {
      SHOAL_CLUSTER: 'shop',
      SHOAL_SEEDS: this.nodes[0]?.address,
      SHOAL_KEYS: this.keys?.join(','),
      SHOAL_OPERATOR_TOKENS: OPERATOR_TOKEN,
    }
    const words = typeof line === 'string' ? line.split(' ') : line
    const failure = await runCli(words, { ...own, ...env }, screen).catch((error: CliError) => error)
    const err = [...screen.notes, failure?.message ?? ''].join('\n')
    return { code: failure === undefined ? 0 : (failure.exitCode ?? -1), out: screen.printed.join('\n'), err }
  }

  async close(): Promise<void> {
    this.nodes.length = 0
    this.keys = undefined
    await Promise.all(this.#all.splice(0).map((node) => node.close()))
  }
}
