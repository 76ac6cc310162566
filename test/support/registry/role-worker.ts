/** A process that provides the realistic services of one role, and calls those of other roles. It leaves on SIGTERM. */
import { serveRequests } from '../../../harness/serve-requests.ts'
import { closeOnSignal, createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { lastMethodOf, provideAll, servicesOfRole } from './realistic-provider.ts'

export type RoleRequests = {
  /** Resolves with the node's address once all its services are provided. */
  start(options: NodeOptions, role: number): Promise<string>
  /** Waits for the services of these roles, and then calls them in turn. */
  startCalls(roles: readonly number[], intervalMs: number): Promise<void>
  /** Waits for the calls in flight, and returns all failures. */
  stopCalls(): Promise<string[]>
  answeredBy(): Promise<string[]>
  deaths(): Promise<string[]>
}

/** A busy machine must not fail a call. A call that finds no instance fails at once anyway. */
const PATIENT = { timeout: 50_000 }

let node: ShoalNode
let timer: NodeJS.Timeout | undefined
const calls: Promise<unknown>[] = []
const answeredBy = new Set<string>()
const failures: string[] = []
const deaths: string[] = []

const handlers: RoleRequests = {
  async start(options, role) {
    node = await createNode(options)
    node.on('member', ({ type, member }) => type === 'dead' && deaths.push(`${member.name} at ${node.name}`))
    closeOnSignal(node, ['SIGTERM'])
    await provideAll(node, servicesOfRole(role))
    return node.address
  },
  async startCalls(roles, intervalMs) {
    const targets = roles.map((role) => lastMethodOf(servicesOfRole(role)))
    await node.waitForServices(targets.map(([service]) => service))
    timer = setInterval(() => {
      const [service, method] = targets[calls.length % targets.length]!
      const onError = (error: unknown): unknown => failures.push(`${service} from ${node.name}: ${error}`)
      calls.push(node.callCb<string>(service, method, [], PATIENT).then((name) => answeredBy.add(name), onError))
    }, intervalMs)
  },
  async stopCalls() {
    clearInterval(timer)
    await Promise.all(calls)
    return failures
  },
  answeredBy: async () => [...answeredBy],
  deaths: async () => deaths,
}

serveRequests(handlers)
