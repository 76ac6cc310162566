/** Connects a command to its cluster, with the CLI's caller name, certificates and error messages. */
import { randomBytes } from 'node:crypto'
import { systemRuntime } from '../base/runtime.ts'
import { ClusterClient } from '../client/cluster-client.ts'
import { CliError } from './cli-error.ts'
import type { Settings } from './settings.ts'

/** If no seed answers, throws a CliError that lists the reason for each. */
export async function connectClient(settings: Settings): Promise<ClusterClient> {
  const node = callerName(settings)
  const client: ClusterClient = new ClusterClient({
    ...settings,
    runtime: systemRuntime,
    createRpc: async (bootId, directory, keys) => {
      const { createRpcClient } = await import('./rpc-client.ts') // The RPC stack is most of the bundle, so it loads lazily.
      return createRpcClient({ ...settings, keys: keys as Settings['keys'] }, { node, bootId }, directory)
    },
    unreachable: (summary, reasons) => {
      const isLocal = settings.seeds.some((seed) => /^(127\.0\.0\.1|localhost)\b/.test(seed))
      const none = `no --cluster was given${isLocal ? " (for 'shoal up', pass --cluster dev)" : ''}`
      const used = settings.cluster === '' ? none : `--cluster was '${settings.cluster}'`
      const hint = reasons.length === 0 ? [] : [`${used}; to find the cause, ${settings.suggest('doctor')}`]
      return new CliError('unreachable', summary, ...reasons.map((reason) => `  ${reason}`), ...hint)
    },
  })
  await client.refresh()
  return client
}

export function callerName({ name }: Settings): string {
  return name ?? `shoal-cli-${randomBytes(4).toString('hex')}`
}
