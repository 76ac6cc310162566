/** Chooses the node from which a client gets its view of the cluster, and fetches the view from its gossip port. */
import { formatHostPort, type HostPort, tryParseHostPort } from '../base/address.js'
import type { Clock } from '../base/clock.js'
import { messageOf } from '../base/names.js'
import { builtinModule } from '../base/platform.js'
import { within } from '../base/promises.js'
import type { Random } from '../base/random.js'
import { type Runtime, systemRuntime } from '../base/runtime.js'
import type { GossipKey, Member, Seeds } from '../membership/index.js'
import { GossipClient, type MemberView } from '../membership/net/gossip-client.js'
import { systemResolver } from '../membership/seeds/resolver.js'
import { type FoundSeeds, SeedLookup } from '../membership/seeds/seed-lookup.js'
import { Registry } from '../registry/index.js'
import type { Directory, Rpc } from '../rpc/index.js'

export interface ClientSettings {
  readonly runtime: Runtime
  readonly cluster: string
  readonly keys: readonly GossipKey[] | undefined
  readonly seeds: Seeds
  readonly via?: string | undefined
  /** The timeout of each request for the view. */
  readonly timeoutMs: number
  readonly zone?: string | undefined
  readonly versions?: 'any' | 'major' | 'compatible'
  /** Returns the number of calls in flight at a node. */
  readonly pending?: ((node: string) => number) | undefined
  /** Receives the faults about versions. Default: process warnings. */
  readonly onFault?: (error: Error) => void
  readonly createRpc: (bootId: string, directory: Directory, keys: ClientSettings['keys']) => Promise<Rpc>
  /** Creates the error for a view that cannot be fetched. `reasons` has an entry for each seed. */
  readonly unreachable: (summary: string, reasons: readonly string[]) => Error
}

export interface SourcedView extends MemberView {
  /** The `host:port` that returned the view. */
  readonly address: string
}

/** What the previous view provides: the gossip addresses of its source and its live nodes, and the registry digest. */
interface Known {
  readonly source: string | undefined
  readonly others: readonly string[]
  readonly digest: Uint8Array
}

export const GOSSIP_PORT = 7_946
/** How long the preferred nodes have to answer before further nodes are asked. */
const HEDGE_MS = 500
const FIRST_NODES = 3

/** Asks the previous source, and then other known nodes and the seeds, which are resolved again. */
export async function fetchView(settings: ClientSettings, known: Known, signal: AbortSignal): Promise<SourcedView> {
  const { clock, random } = settings.runtime
  const gossip = new GossipClient(settings.cluster, settings.keys, settings.runtime)
  const asked = new Set<string>()
  const reasons = new Map<string, string>()
  let isDone = signal.aborted
  const finish = (): void => {
    isDone = true
    gossip.close()
  }
  const ask = async (address: string): Promise<SourcedView> => {
    if (isDone || asked.has(address)) throw new Error('skipped')
    asked.add(address)
    try {
      const at = tryParseHostPort(address) as HostPort
      return { ...(await gossip.fetchState(at, settings.timeoutMs, known.digest)), address }
    } catch (error) {
      reasons.set(address, messageOf(error, 'no answer'))
      throw error
    }
  }
  const askInStages = (addresses: readonly string[], count: number): Promise<SourcedView> =>
    hedged(clock, bestOf(clock, addresses.slice(0, FIRST_NODES).map(ask)), () =>
      addresses.slice(FIRST_NODES, count).map(ask),
    )
  const askSeeds = async (): Promise<SourcedView> => {
    const { targets, failures } = await findSeeds(settings, random, clock)
    for (const { seed, error } of failures) reasons.set(seed, error)
    const addresses = targets.map(({ address }) => formatHostPort(address))
    return askInStages(addresses, addresses.length)
  }
  const { source, others } = known
  signal.addEventListener('abort', finish)
  try {
    if (source === undefined) return await askSeeds()
    return await hedged(clock, ask(source), () => (isDone ? [] : [askInStages(others, 2 * FIRST_NODES), askSeeds()]))
  } catch {
    if (source !== undefined)
      throw settings.unreachable(`lost contact with all nodes: ${reasons.get(source) ?? 'no answer'}`, [])
    const lines = Array.from(reasons, ([seed, reason]) => `${seed}: ${reason}`)
    throw settings.unreachable('no seed answered', lines)
  } finally {
    signal.removeEventListener('abort', finish)
    finish()
  }
}

async function hedged(
  clock: Clock,
  first: Promise<SourcedView>,
  askMore: () => Promise<SourcedView>[],
): Promise<SourcedView> {
  const view = await within(first, HEDGE_MS, clock).catch(() => undefined)
  return view === undefined || isAlone(view) ? bestOf(clock, [first, ...askMore()]) : view
}

/** Returns the first view. A node that is alone may not have joined yet, so the other nodes get time to answer. */
async function bestOf(clock: Clock, views: readonly Promise<SourcedView>[]): Promise<SourcedView> {
  const first = await Promise.any(views)
  const joined = Promise.any(views.map(async (view) => (isAlone(await view) ? Promise.reject() : view)))
  return (await within(joined, HEDGE_MS, clock).catch(() => undefined)) ?? first
}

function isAlone({ members }: MemberView): boolean {
  return members.filter(isLive).length <= 1
}

export function isLive({ state }: Member): boolean {
  return state === 'alive' || state === 'suspect'
}

export async function findSeeds(
  { seeds, timeoutMs }: Pick<ClientSettings, 'seeds' | 'timeoutMs'>,
  random: Random = () => 0,
  clock?: Clock,
): Promise<FoundSeeds> {
  const lookup = new SeedLookup({
    clock,
    resolver: systemResolver,
    random,
    defaultPort: GOSSIP_PORT,
    isOwn: () => false,
    reaches: () => true,
    timeoutMs,
  })
  return lookup.find([seeds].flat()).finally(() => lookup.close())
}

/** Creates a registry that takes no part in gossip. */
export function createRegistry(
  node: string,
  bootId: string,
  { zone, pending = () => 0, runtime = systemRuntime }: Partial<ClientSettings> = {},
): Registry {
  const sha256 = (bytes: Uint8Array): string =>
    builtinModule('node:crypto').createHash('sha256').update(bytes).digest('hex')
  return new Registry({ node, bootId, rpcAddress: '', random: runtime.random, sha256, zone, pending })
}
