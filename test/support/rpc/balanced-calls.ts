/** Drives the load balancer with scripted attempts and a manual clock. */
import type { RpcError } from '../../../src/base/errors.ts'
import { seededRandom } from '../../../src/base/random.ts'
import type { Candidate, Directory, MeasuredCall, Selection, Shortlist } from '../../../src/rpc/api/directory.ts'
import { Balancer } from '../../../src/rpc/balancing/balancer.ts'
import type { MethodHealth } from '../../../src/rpc/balancing/method-health.ts'
import { candidate } from './rpc-fakes.ts'

export class BalancedCalls {
  at = 100_000
  readonly unreachable: Set<string> = new Set()
  readonly balancer: Balancer
  #list: Shortlist = { local: [], healthy: [], suspected: [] }

  constructor(...nodes: string[]) {
    this.list(nodes.map((node) => candidate(node)))
    const directory: Directory = {
      candidates: () => this.#list.healthy,
      shortlist: () => this.#list,
      isListed: (_service, node) => this.#find(node) !== undefined,
    }
    const isUnreachable = ({ node }: Candidate): boolean => this.unreachable.has(node)
    this.balancer = new Balancer({ directory, random: seededRandom(7), isUnreachable })
  }

  list(healthy: readonly Candidate[]): void {
    this.#list = { local: [], healthy, suspected: [] }
  }

  /** Lists instances in the caller's zone, in other zones, and in the caller's process. */
  listZones(near: readonly Candidate[], far: readonly Candidate[], local: readonly Candidate[] = []): void {
    this.#list = { local, healthy: [...near, ...far], zones: { near, far }, suspected: [] }
  }

  suspect(node: string): void {
    this.#list = { ...this.#list, suspected: [candidate(node)] }
  }

  #find(node: string): Candidate | undefined {
    return [...this.#list.local, ...this.#list.healthy].find((each) => each.node === node)
  }

  load(node: string, method = 'get', service = 'users'): MethodHealth {
    const listed = this.#find(node) as Candidate
    return this.balancer.health.of(service, method).targetOf(listed, this.at).load
  }

  choose(): string {
    const query = { service: 'users', method: 'get', selection: {}, deadlineAt: this.at + 15_000 }
    return this.balancer.first(query, this.at)?.node as string
  }

  /** The order of a call with a policy, for which the directory always lists the instances in the same order. */
  order(method = 'get', service = 'users', selection: Selection = { policy: 'nearest' }): string {
    const ordered = this.balancer.order({ service, method, selection, deadlineAt: this.at + 15_000 }, this.at)
    return ordered.map(({ node }) => node).join('')
  }

  /** Starts an attempt, and returns the function that ends it. */
  begin(
    node: string,
    { method = 'get', isTimed = true }: { method?: string; isTimed?: boolean } = {},
  ): (error?: RpcError) => void {
    const load = this.load(node, method)
    const call: MeasuredCall = { request: {}, loadWindow: undefined }
    load.began(call, this.at, isTimed)
    return (error) => load.ended(call, error, () => this.at)
  }

  call(node: string, ms: number, error?: RpcError): void {
    const end = this.begin(node)
    this.at += ms
    end(error)
  }

  /** Makes `count` calls one after another, and returns how many each instance received. */
  run(count: number, answer: (node: string) => { ms: number; error?: RpcError | undefined }): Record<string, number> {
    const counts: Record<string, number> = Object.fromEntries(this.#list.healthy.map(({ node }) => [node, 0]))
    for (let i = 0; i < count; i++) {
      const node = this.choose()
      const { ms, error } = answer(node)
      this.call(node, ms, error)
      counts[node] = (counts[node] ?? 0) + 1
    }
    return counts
  }

  /** The share of each choice that goes to `node`, if no call is actually made. */
  shareOf(node: string): number {
    return Array.from({ length: 2_000 }, () => this.choose()).filter((each) => each === node).length / 2_000
  }
}
