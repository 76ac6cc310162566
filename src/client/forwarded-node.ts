/**
 * The one node behind a forwarded RPC address. The node states its name when it refuses a hello that expects no name,
 * and `shoal.node.inspect` lists its services. If the node refuses that method, every call is simply sent to the node.
 */
import { tryParseHostPort } from '../base/address.js'
import { EMPTY_BYTES } from '../base/bytes.js'
import { isNoReplyCode } from '../base/error-codes.js'
import { invalidOption, isRpcError, type RpcError } from '../base/errors.js'
import { describe } from '../base/names.js'
import type { NodeInspection } from '../node/diagnostics/inspection.js'
import type { Candidate, Directory } from '../rpc/index.js'
import { type ClientSettings, createRegistry, type SourcedView } from './view-source.js'

/** Importing this name from the node would make every CLI command load the RPC stack. */
const NODE_MODULE = 'shoal.node'
/** Matches the refusal in `rpc/wire/hello.ts`. */
const STATED_NAME = /node name: this is '(.+?)', the caller expects '/s
/** `inspect` does not list the provider's method options, so no method counts as idempotent on the provider. */
const withoutRepeats = (candidate: Candidate): Candidate => ({ ...candidate, announced: new Map() })

export class ForwardedNode {
  readonly #settings: ClientSettings
  readonly #bootId: string
  #target: Candidate
  #inspection: NodeInspection | undefined

  constructor(address: string, settings: ClientSettings, bootId: string) {
    if (!tryParseHostPort(address)?.port)
      throw invalidOption(`via must be a host and a port, such as 127.0.0.1:7947, got ${describe(address)}`)
    this.#settings = settings
    this.#bootId = bootId
    this.#target = { node: '', bootId: '', address, local: false }
  }

  /** Whether the node has refused to list its services, or its list is unreadable. */
  get isOpaque(): boolean {
    return this.#inspection === undefined
  }

  /** Returns a view with only this node, which has the forwarded address. */
  async fetchView(signal: AbortSignal): Promise<SourcedView> {
    let { node, address } = this.#target
    let answer = node === '' ? undefined : await this.#inspect(node, signal)
    if (answer === undefined || isRpcError(answer, 'UNREACHABLE')) {
      const refusal = (await this.#inspect('', signal)) as RpcError
      node = STATED_NAME.exec(refusal.message)?.[1] ?? ''
      answer = node === '' ? refusal : await this.#inspect(node, signal)
    }
    if (isRpcError(answer) && (isNoReplyCode(answer.code) || answer.code === 'DRAINING')) {
      const hint = "check that the address leads to a node's RPC port (rpc.bind), and not to its gossip port"
      const isExplained = /wrong|refused|trusted|expired|certificate/.test(answer.reason ?? '')
      const cause = answer.message.replace(`${NODE_MODULE}.inspect: `, '')
      throw this.#settings.unreachable(`cannot call via ${address}: ${cause}${isExplained ? '' : `; ${hint}`}`, [])
    }
    this.#target = { ...this.#target, node }
    try {
      this.#inspection = isRpcError(answer) ? undefined : answer
      if (this.#inspection !== undefined) return viewOf(this.#inspection, address, this.#settings)
    } catch {
      this.#inspection = undefined // Middleware of the node may have wrapped or redacted the answer.
    }
    return { address, members: [], state: EMPTY_BYTES }
  }

  /** If only other nodes provide the service, returns a sentence that says which port to forward. */
  elsewhere(service: string): string | undefined {
    const { services = {}, health } = this.#inspection ?? {}
    const other = Object.hasOwn(services, service) ? services[service]?.[0] : undefined
    if (other === undefined || Object.hasOwn(health?.services ?? {}, service)) return undefined
    const { node, address } = this.#target
    const port = tryParseHostPort(String(other.address))?.port
    return `${address} leads to '${node}', but '${service}' runs on '${other.node}' at ${other.address}: forward port ${port} of that node instead`
  }

  /** Adapts the directory of the view, which is empty while the node is opaque. */
  restrict(directory: Directory): Directory {
    const { first, shortlist, isListed, ...unbalanced } = directory
    return {
      ...unbalanced,
      candidates: (service, method, selection, now) => {
        if (!this.isOpaque) return directory.candidates(service, method, selection, now).map(withoutRepeats)
        const { nodes, version, where, zone, contract } = selection
        const needsVersion = contract !== undefined && (contract.versions ?? directory.versions) !== 'any'
        const isFiltered = (version ?? where) !== undefined || zone === 'only' || needsVersion
        return isFiltered || nodes?.includes(this.#target.node) === false ? [] : [withoutRepeats(this.#target)]
      },
      whyMissing: (service) =>
        this.elsewhere(service) ??
        `via reaches only '${this.#target.node}'${this.isOpaque ? `, which must allow ${NODE_MODULE}.inspect for calls with a filter or version routing` : ''}`,
    }
  }

  /** Uses a new connection, because the address may lead to another node by now. */
  async #inspect(node: string, signal: AbortSignal): Promise<NodeInspection | RpcError> {
    const { createRpc, keys, timeoutMs: timeout } = this.#settings
    const rpc = await createRpc(this.#bootId, { candidates: () => [{ ...this.#target, node }] }, keys)
    const answer = rpc.callCb(NODE_MODULE, 'inspect', [], { timeout, signal }) as Promise<NodeInspection>
    return answer.catch((error: RpcError) => error).finally(() => rpc.close())
  }
}

function viewOf(
  { name, bootId, members, services }: NodeInspection,
  address: string,
  settings: ClientSettings,
): SourcedView {
  const own = members.filter((member) => member.name === name)
  const instances = Object.values(services)
    .flat()
    .filter(({ node }) => node === name)
  const records = createRegistry(name, bootId, { runtime: settings.runtime })
  for (const instance of instances) records.provide(instance, instance.statusAt)
  const state = records.localState(EMPTY_BYTES)
  return { address, state, members: own.map((member) => ({ ...member, meta: EMPTY_BYTES, rpcAddress: address })) }
}
