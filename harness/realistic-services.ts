/**
 * Services of the size that real applications announce, for the simulator and the benchmarks. A record with eight
 * methods takes about 270 bytes on the wire, and a record with 60 or more methods does not fit in a gossip packet.
 */
import { type Random, shuffle } from '../src/base/random.ts'

export interface RealisticService {
  readonly service: string
  readonly version: string
  readonly methods: readonly string[]
  /** The timeout that the contract declares for every method. */
  readonly timeoutMs: number
  readonly meta: Readonly<Record<string, string>>
}

export const SERVICES_PER_PROCESS_MAX = 15
const METHODS_MAX = 80
const USUAL_METHODS = 8

const VERBS = ['get', 'list', 'search', 'count', 'create', 'update', 'archive', 'export']
const PARTS = ['', 'Item', 'Note', 'Draft', 'Rule', 'Event', 'Label', 'Report', 'Owner', 'History']
/** The services of one application, each with its number of methods. */
const APPLICATION = Object.entries({
  Order: METHODS_MAX,
  Customer: 40,
  Product: 24,
  Invoice: 16,
  Payment: 12,
  Shipment: 12,
  Cart: 8,
  Coupon: 8,
  Refund: 8,
  Review: 8,
  Session: 8,
  Stock: 8,
  Supplier: 8,
  Ticket: 8,
  Address: 5,
  Price: 5,
  Tax: 5,
  Audit: 3,
  Email: 3,
  Token: 2,
})

/** Returns a service whose methods are named after `noun`, such as `getOrder` and `listOrderNote`. */
export function realisticService(noun: string, methodCount: number = USUAL_METHODS): RealisticService {
  const methods = PARTS.flatMap((part) => VERBS.map((verb) => verb + noun + part)).slice(0, methodCount)
  return { service: noun, version: '1.4.2', methods, timeoutMs: 2_000, meta: { commit: '9f2c41a', team: 'checkout' } }
}

/** Returns the services of one process. Without `count`, it has 1 to 15 services, and half of all processes up to 4. */
export function realisticServices(random: Random, count?: number): RealisticService[] {
  const wanted = count ?? 1 + Math.floor(SERVICES_PER_PROCESS_MAX * random() ** 2)
  return shuffle([...APPLICATION], random)
    .slice(0, wanted)
    .map(([noun, methodCount]) => realisticService(noun, methodCount))
}

/** Returns the service of the application that has this name, if there is one. */
export function findRealisticService(name: string): RealisticService | undefined {
  const found = APPLICATION.find(([noun]) => noun === name)
  return found === undefined ? undefined : realisticService(...found)
}
