/** What a command gets in order to run: its options, the environment, the screen, and ways to reach the cluster. */
import type { ClusterClient } from '../client/cluster-client.ts'
import { type Environment, listFrom } from '../node/options/environment.ts'
import { unknownVariables } from '../node/options/known-variables.ts'
import type { ParsedOptions } from './arguments.ts'
import { CliError } from './cli-error.ts'
import { connectClient } from './connect-client.ts'
import type { Context } from './control-client.ts'
import { withEnvFiles } from './env-file.ts'
import type { Screen } from './screen.ts'
import { resolveSettings, type Settings, sameNameWarning, suggestFor } from './settings.ts'

export const CERTIFICATE_ADVICE =
  'this command needs its own certificate: pass --cert, --cert-key and --ca, and the name in that certificate as --name; for a SPIFFE ID, set SHOAL_TLS_VERIFY_NAME=false'

/** The arguments of `drain` and `resume`. With `--local`, `node` is undefined. */
export interface Target {
  readonly node: string | undefined
  readonly service: string | undefined
  readonly pid: number | undefined
}

export interface Invocation {
  readonly parsed: ParsedOptions
  /**
   * The environment, merged with the `--env` files, or else with `defaultFile`. Each file is read only once, because it
   * may be a pipe.
   */
  readonly env: (defaultFile?: string) => Environment
  readonly screen: Screen
  readonly settingsOf: () => Settings
  readonly withClient: (use: (client: ClusterClient, settings: Settings) => unknown) => Promise<void>
  readonly withAction: (use: (action: Context) => Promise<void>) => Promise<void>
  /** Like `withAction`, for a command whose node is either named or found with `--local`. */
  readonly withTarget: (target: Target, use: (action: Context, node: string) => Promise<void>) => Promise<void>
  /** For commands that wait, `--timeout` limits the total wait, and each request uses the default timeout. */
  readonly withoutTimeout: () => Invocation
}

export function createInvocation(parsed: ParsedOptions, processEnv: Environment, screen: Screen): Invocation {
  let mergedEnv: Environment | undefined
  const env = (defaultFile?: string): Environment => {
    if (mergedEnv !== undefined) return mergedEnv
    const warn = (message: string): void => screen.note(`warning: ${message}`)
    const files = [...(parsed['env'] ?? [])]
    if (files.length === 0 && defaultFile !== undefined) {
      files.push(defaultFile)
      screen.note(`Reading variables from ${defaultFile}`)
    }
    mergedEnv = withEnvFiles(processEnv, files, warn)
    for (const message of unknownVariables(mergedEnv)) warn(message)
    return mergedEnv
  }
  const settingsOf = (): Settings => {
    const settings = resolveSettings(parsed, env())
    // After an interrupted key rotation, some nodes already encrypt their replies with the new key.
    return { ...settings, keys: settings.keys?.concat(listFrom(env(), 'SHOAL_NEW_KEY') ?? []) }
  }
  const withClient: Invocation['withClient'] = async (use) => {
    const settings = settingsOf()
    const client = await connectClient(settings)
    const warning = sameNameWarning(settings, client.live)
    if (warning !== undefined) screen.note(warning)
    try {
      await use(client, settings)
    } catch (error) {
      if (error instanceof CliError && settings.tls === undefined && env()['SHOAL_TLS_CERT_FILE'])
        screen.note(`to call nodes that use mTLS, ${CERTIFICATE_ADVICE}`)
      throw error
    } finally {
      await client.close()
    }
  }
  const withAction: Invocation['withAction'] = (use) =>
    withClient((client, settings) => {
      if (screen.signal.aborted) throw new CliError('failed', 'interrupted')
      return use({ client, screen, settings })
    })
  const withTarget: Invocation['withTarget'] = async ({ node, pid }, use) => {
    if (node !== undefined) return withAction((action) => use(action, node))
    const settings = settingsOf()
    const { findLocalNode } = await import('./local-node.ts')
    const { client, node: found } = await findLocalNode(settings, env(), pid)
    try {
      if (screen.signal.aborted) throw new CliError('failed', 'interrupted')
      // The node may have been found through SHOAL_BIND, which a command with a node name does not read.
      const suggest = suggestFor({ ...parsed, seed: [client.source.address, ...(parsed['seed'] ?? [])] })
      await use({ client, screen, settings: { ...settings, suggest } }, found)
    } finally {
      await client.close()
    }
  }
  const withoutTimeout = (): Invocation => createInvocation({ ...parsed, timeout: undefined }, processEnv, screen)
  return { parsed, env, screen, settingsOf, withClient, withAction, withTarget, withoutTimeout }
}
