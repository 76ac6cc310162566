/**
 * Puts a cluster under conditions that delay or lose UDP packets without blocking them, or really blocks UDP, and
 * collects the `UDP_BLOCKED` faults.
 */
import { seededRandom } from '../../../src/base/random.ts'
import { isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'
import { MemoryDatagrams } from '../../../src/testing/memory-datagrams.ts'

export interface Cluster {
  readonly net: TestNetwork
  readonly random: () => number
  readonly nodes: readonly ShoalNode[]
  readonly start: () => Promise<ShoalNode>
  /** Delays each datagram that the first node receives by the returned time in ms. Infinity drops the datagram. */
  readonly delayDatagrams: (delayMs: () => number) => void
}

type Condition = (cluster: Cluster) => Promise<void>

export interface Setup {
  readonly seed: number
  readonly size: number
  readonly options?: TestNodeOptions
}

export interface Report {
  readonly by: string
  readonly member: string | undefined
  /** The time since the condition began. */
  readonly afterMs: number
}

export async function reportsUnder(condition: Condition, setup: Setup): Promise<Report[]> {
  await using net = createTestNetwork({ seed: setup.seed, latencyMs: 1, jitterMs: 2 })
  const random = seededRandom(setup.seed)
  const reports: Report[] = []
  let beganAt = 0
  let started = 0
  const start = async (): Promise<ShoalNode> => {
    const node = await net.node({ ...setup.options, name: `n${started++}` })
    node.on('fault', (fault) => {
      if (isShoalError(fault, 'UDP_BLOCKED'))
        reports.push({ by: node.name, member: fault.member, afterMs: net.now() - beganAt })
    })
    return node
  }
  const nodes = await Promise.all(Array.from({ length: setup.size }, start))
  await net.advance(5_000 + 1_000 * random())
  beganAt = net.now()

  // The test network has no faults that affect only UDP.
  const { receive } = MemoryDatagrams.prototype
  const delayDatagrams = (delayMs: () => number): void => {
    MemoryDatagrams.prototype.receive = function (bytes, from) {
      const ms = nodes[0]?.address.startsWith(`${this.address().address}:`) ? delayMs() : 0
      if (ms === 0) receive.call(this, bytes, from)
      else if (Number.isFinite(ms)) void net.sleep(ms).then(() => receive.call(this, bytes, from))
    }
  }
  try {
    await condition({ net, random, nodes, start, delayDatagrams })
  } finally {
    MemoryDatagrams.prototype.receive = receive
  }
  return reports
}

const DURATION_MS = 60_000

async function repeat(net: TestNetwork, step: () => Promise<void>): Promise<void> {
  for (const endsAt = net.now() + DURATION_MS; net.now() < endsAt;) await step()
}

/** The first node alternates between stalls and running, each for a random time up to these limits. */
function stalls(stallMs: number, runMs: number) {
  return ({ net, nodes, random }: Cluster): Promise<void> =>
    repeat(net, async () => {
      net.freeze(nodes[0]!)
      await net.advance(stallMs * random())
      net.thaw(nodes[0]!)
      await net.advance(runMs * random())
    })
}

function packetLoss(share: number) {
  return async ({ net }: Cluster): Promise<void> => {
    net.setLoss(share)
    await net.advance(DURATION_MS)
  }
}

/** Node.js reads at most 32 datagrams in a turn, so a busy node with a backlog answers TCP long before UDP. */
function backlog(ms: number) {
  return async ({ net, delayDatagrams }: Cluster): Promise<void> => {
    delayDatagrams(() => ms)
    await net.advance(DURATION_MS)
  }
}

/** Every node probes every other node, so the affected node is both a reporter and a peer. */
export const WITHOUT_BLOCK: Record<string, Condition> = {
  'long stalls': stalls(5_000, 2_000),
  'CPU starvation': stalls(900, 10),
  'a receive backlog of 0.7 s': backlog(700),
  'a receive backlog of 2 s': backlog(2_000),
  'a receive buffer that is full for a second at a time': async ({ net, random, delayDatagrams }: Cluster) => {
    await repeat(net, async () => {
      delayDatagrams(() => Number.POSITIVE_INFINITY)
      await net.advance(1_000)
      delayDatagrams(() => 0)
      await net.advance(500 + 1_000 * random())
    })
  },
  '5% packet loss': packetLoss(0.05),
  '20% packet loss': packetLoss(0.2),
  'nodes that start and leave': async ({ net, random, start }: Cluster) => {
    await repeat(net, async () => {
      const node = await start()
      await net.advance(6_000 * random())
      await net.run(node.shutdown())
    })
  },
}

export const blockUdp: Condition = backlog(Number.POSITIVE_INFINITY)
