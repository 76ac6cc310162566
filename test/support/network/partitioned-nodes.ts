/**
 * A program that must run in its own network namespace. It starts three membership nodes at 127.0.0.1 to 127.0.0.3,
 * partitions them with nftables, and heals the partition. It prints one line of JSON with the results of each stage.
 */
import { execFile, execFileSync } from 'node:child_process'
import { isDeepStrictEqual, promisify } from 'node:util'
import { FAST, WatchedMembership } from '../membership/membership-node.ts'
import { until } from '../until.ts'

/**
 * Dropping at the `input` hook is invisible to the sender. On loopback, every TCP connection has the source 127.0.0.1,
 * so TCP is blocked for all nodes. `a` and `b` do not need TCP while UDP works between them.
 */
const PARTITION_RULES = `table inet fault {
  chain cut {
    type filter hook input priority 0; policy accept;
    ip saddr { 127.0.0.1, 127.0.0.2 } ip daddr 127.0.0.3 meta l4proto udp drop
    ip saddr 127.0.0.3 ip daddr { 127.0.0.1, 127.0.0.2 } meta l4proto udp drop
    tcp dport 7946 drop
  }
}
`
/** The counter counts the TCP connections to `c`. Each probe that gets no answer over UDP opens a connection. */
const UDP_CUT = `table inet fault {
  chain cut {
    type filter hook input priority 0; policy accept;
    ip daddr 127.0.0.3 meta l4proto udp drop
    ip daddr 127.0.0.3 tcp flags == syn counter
  }
}
`
/** Dropping at the `output` hook makes each send fail with EPERM. */
const OUTPUT_CUT = `table inet fault {
  chain cut {
    type filter hook output priority 0; policy accept;
    ip daddr 127.0.0.3 meta l4proto udp drop
  }
}
`
/** Three probes detect blocked UDP, so this many connections leave room for a repeated report or a false death. */
const FURTHER_CONNECTIONS = 24

type Views = Record<string, Record<string, string>>

const nodes: WatchedMembership[] = []

function nft(rules: string): void {
  execFileSync('nft', ['-f', '-'], { input: rules, stdio: ['pipe', 'inherit', 'inherit'] })
}

/** A synchronous command would stall the nodes, which run in this process. */
async function countConnections(): Promise<number> {
  const { stdout } = await promisify(execFile)('nft', ['list', 'ruleset'])
  return Number(/counter packets (\d+)/.exec(stdout)?.[1])
}

function views(): Views {
  return Object.fromEntries(nodes.map((node) => [node.name, node.view()]))
}

/** Waits until all nodes have the wanted views at the same time. */
async function untilViews(wanted: Views): Promise<void> {
  await until(`the views are ${JSON.stringify(wanted)}`, () => isDeepStrictEqual(views(), wanted), { show: views })
}

/** Returns whether `a` and `b` can reach `c` over UDP, as far as they know. */
function udpReachable(): (boolean | undefined)[] {
  return nodes.slice(0, 2).map(({ membership }) => membership.member('c')?.udpReachable)
}

async function untilUdpReachable(wanted: boolean): Promise<void> {
  await until(`udpReachable of c is ${wanted}`, () => udpReachable().every((each) => each === wanted), { show: views })
}

const ALL = { a: 'alive', b: 'alive', c: 'alive' }
const AGREED = { a: ALL, b: ALL, c: ALL }

for (const [i, name] of ['a', 'b', 'c'].entries()) {
  nodes.push(await WatchedMembership.start({ cluster: 'netns', name, bind: `127.0.0.${i + 1}:7946`, tuning: FAST }))
}
// The nodes join once and have no seeds, so only partition healing can reconnect them.
for (const node of nodes.slice(1)) await node.membership.join(['127.0.0.1:7946'])
await untilViews(AGREED)

nft(PARTITION_RULES)
await untilViews({ a: { ...ALL, c: 'dead' }, b: { ...ALL, c: 'dead' }, c: { ...ALL, a: 'dead', b: 'dead' } })
const cutViews = views()
nft('delete table inet fault\n')
await untilViews(AGREED)
await untilUdpReachable(true)

for (const node of nodes) node.notices.length = 0
nft(UDP_CUT)
await untilUdpReachable(false)
const connections = (await countConnections()) + FURTHER_CONNECTIONS
await until('c was probed many more times', async () => (await countConnections()) >= connections, { every: 500 })
const udpCutViews = views()
const diagnosed = nodes.flatMap(({ name, notices }) =>
  notices.flatMap((notice) => (notice.kind === 'udp-blocked' ? [{ by: name, ...notice }] : [])),
)
const blockedFacts = udpReachable()
nft('delete table inet fault\n')
await untilViews(AGREED)
await untilUdpReachable(true)

nft(OUTPUT_CUT)
await until('the system refused to send', () => (nodes[0]?.membership.stats().sendErrorsByCode['EPERM'] ?? 0) > 5)
nft('delete table inet fault\n')
await untilViews(AGREED)
const healed = views()
const pingAfterEperm = await nodes[0]?.membership.ping('c', { timeout: 60_000 })

process.stdout.write(`${JSON.stringify({ cutViews, udpCutViews, diagnosed, blockedFacts, pingAfterEperm, healed })}\n`)
await Promise.all(nodes.map((node) => node.membership.close()))
