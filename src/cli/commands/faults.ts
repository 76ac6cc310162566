/**
 * The `faults` command prints the faults (background errors and warnings) of all nodes until Ctrl-C. It also follows
 * nodes that join or restart.
 */
import { NODE_MODULE } from '../../base/names.ts'
import { TAG_BOOT_ID } from '../../membership/wire/tags.ts'
import type { FaultBatch } from '../../node/diagnostics/fault-log.ts'
import type { Rpc } from '../../rpc/index.ts'
import { CliError } from '../cli-error.ts'
import { type Context, delay, failureOf, formatFailure, mapNodes } from '../control-client.ts'
import { jsonLine, pluralize, printLogLine } from '../text.ts'
import { pollChanges } from './watch.ts'

/** The state of following one node. A restarted node gets a new subscription. */
interface Subscription {
  readonly node: string
  readonly bootId: string | undefined
  /** The number of the node's faults that were already read or skipped. It is null until the node first answers. */
  count: number | null
  /** Whether the last read failed. It prevents repeated messages about the same outage. */
  hasFailed: boolean
}

/** The delay between two reads, which makes a node with many faults send them in batches. */
const READ_DELAY_MS = 100
const RETRY_MS = 2_000

/** Throws a CliError if the first read fails on every node. */
export async function followFaults(action: Context): Promise<void> {
  const { client, screen } = action
  const rpc = await client.rpc()
  const subscriptions = new Map<string, Subscription>()
  const follow = async (subscription: Subscription): Promise<void> => {
    while (subscriptions.get(subscription.node) === subscription) {
      // A node that was declared dead may come back with faults that have not been printed yet.
      const isLive = client.live.some(({ name }) => name === subscription.node)
      if (isLive) await read(action, rpc, subscription)
      if (!(await delay(isLive && !subscription.hasFailed ? READ_DELAY_MS : RETRY_MS, screen.signal))) break
    }
  }
  const subscribeToNewNodes = (count: number | null): Subscription[] => {
    const listed = new Set(client.members.map(({ name }) => name))
    for (const name of subscriptions.keys()) if (!listed.has(name)) subscriptions.delete(name)
    const added: Subscription[] = []
    for (const { name: node, tags } of client.live) {
      const bootId = tags[TAG_BOOT_ID]
      if (subscriptions.has(node) && subscriptions.get(node)?.bootId === bootId) continue
      const subscription = { node, bootId, count, hasFailed: false }
      subscriptions.set(node, subscription)
      added.push(subscription)
    }
    return added
  }
  try {
    const first = subscribeToNewNodes(null)
    await mapNodes([...subscriptions.keys()], (node) => read(action, rpc, subscriptions.get(node) as Subscription))
    const readable = first.filter(({ hasFailed }) => !hasFailed).length
    if (readable === 0) throw new CliError('failed', 'could not read the faults of any node')
    screen.note(`following the faults of ${pluralize(readable, 'node')}; press Ctrl-C to stop`)
    for (const subscription of first) void follow(subscription)
    for await (const changes of pollChanges(client, screen.signal)) {
      for (const { kind, what, detail } of changes) if (kind === 'watch') screen.note(`${what}: ${detail}`)
      for (const subscription of subscribeToNewNodes(0)) void follow(subscription)
    }
  } finally {
    subscriptions.clear()
  }
}

/** Waits for the next batch of faults from a node and prints it. Never rejects. */
async function read({ screen, settings }: Context, rpc: Rpc, subscription: Subscription): Promise<void> {
  const { node, count } = subscription
  const timeout = count === null ? settings.timeoutMs : Number.POSITIVE_INFINITY
  // With `onEnd`, a drain ends the stream without an error.
  const options = { nodes: [node], timeout, signal: screen.signal, onEnd: () => {} }
  try {
    for await (const item of rpc.calls.streamCb(NODE_MODULE, 'faults', [count], options)) {
      const batch = item as FaultBatch
      if (batch.missed > 0)
        screen.note(`${node}: skipped ${pluralize(batch.missed, 'fault')} that occurred too quickly to be shown`)
      for (const { at, code, message } of batch.faults) {
        const time = new Date(at)
        if (settings.json) screen.print(jsonLine({ at: time.toISOString(), node, code, message }))
        else printLogLine(screen, time, [node, code, message])
      }
      subscription.count = batch.count
    }
    subscription.hasFailed = false
  } catch (error) {
    if (!subscription.hasFailed && !screen.signal.aborted)
      screen.note(`cannot follow the faults of ${node}: ${formatFailure(failureOf(error))}`)
    subscription.hasFailed = true
  }
}
