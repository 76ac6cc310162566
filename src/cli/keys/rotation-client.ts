/**
 * Calls nodes while their encryption keys are being rotated. It is not known in advance which keys a node accepts, so
 * each known key is tried in turn, starting with the key that worked last.
 */
import type { ClusterClient } from '../../client/cluster-client.ts'
import type { Control, KeyState } from '../../node/diagnostics/control.ts'
import type { Rpc } from '../../rpc/index.ts'
import { connectClient } from '../connect-client.ts'
import { type ControlRequest, callControl, mapNodes, type NodeResult } from '../control-client.ts'
import type { Settings } from '../settings.ts'

const SEEDS_MAX = 5

export class RotationClient {
  readonly #settings: Settings
  /** The keys in base64, in the order in which they are tried. */
  #keys: readonly string[]
  #client: ClusterClient | undefined

  constructor(settings: Settings, keys: readonly string[]) {
    this.#settings = settings
    this.#keys = keys
  }

  /** Tries this key first from now on. */
  prefer(key: string): void {
    this.#keys = startingWith(key, this.#keys)
  }

  /** Refreshes the member list and asks each live node for its keys. Throws a CliError if no node answers. */
  async survey(): Promise<NodeResult<KeyState>[]> {
    const { live } = await this.#reconnect()
    return mapNodes(
      live.map(({ name }) => name),
      (node) => this.call(node, ['listKeys']),
    )
  }

  /**
   * Calls a control method, which must be idempotent because it may be sent once per key. Call `survey` first. Never
   * rejects.
   */
  async call<Name extends keyof Control>(
    node: string,
    request: ControlRequest<Name>,
  ): Promise<NodeResult<ReturnType<Control[Name]>>> {
    const { timeoutMs, operatorToken, tls } = this.#settings
    const connect = (key: string): Promise<Rpc> => (this.#client as ClusterClient).rpc(startingWith(key, this.#keys))
    const [first = '', ...others] = this.#keys
    let result = await callControl({ rpc: await connect(first), timeoutMs, operatorToken }, node, request)
    for (const key of tls === undefined ? others : []) {
      if (result.error?.code !== 'UNREACHABLE') break
      result = await callControl({ rpc: await connect(key), timeoutMs, operatorToken }, node, request)
    }
    return result
  }

  async close(): Promise<void> {
    await this.#client?.close()
  }

  async #reconnect(): Promise<ClusterClient> {
    const known = this.#client?.live.slice(0, SEEDS_MAX).map(({ address }) => address) ?? []
    const seeds = [...new Set([...this.#settings.seeds, ...known])]
    await this.close()
    let failure: unknown
    for (const key of this.#keys) {
      try {
        this.#client = await connectClient({ ...this.#settings, seeds, keys: startingWith(key, this.#keys) })
        this.prefer(key)
        return this.#client
      } catch (error) {
        failure ??= error
      }
    }
    throw failure
  }
}

function startingWith(key: string, keys: readonly string[]): string[] {
  return [key, ...keys.filter((other) => other !== key)]
}
