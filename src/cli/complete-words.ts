/** The hidden command `__complete`, which suggests commands, options and names from the cluster to a shell. */
import type { ClusterClient } from '../client/cluster-client.ts'
import { keyOf, parseCommandLine } from './arguments.ts'
import { ALL_OPTIONS, COMMANDS, findCommand, nameOf, optionsOf } from './command-table.ts'
import { connectClient } from './connect-client.ts'
import type { Invocation } from './invocation.ts'
import { resolveSettings } from './settings.ts'

/** Names come from the network, so only names without shell metacharacters are suggested. */
const SHELL_SAFE = /^[\w.:@/+-]+$/

type Connect = () => Promise<ClusterClient | undefined>

/** Prints the completions of the last word. */
export async function completeWords(words: readonly string[], { parsed, env, screen }: Invocation): Promise<void> {
  const { seed, cluster, via, header } = parsed
  const options = { seed, cluster: cluster?.slice(0, 1), via, header, timeout: ['1'] }
  // If the cluster is unreachable, completion offers no node or service names.
  const connect: Connect = async () => connectClient(resolveSettings(options, env())).catch(() => undefined)
  const last = words.at(-1) ?? ''
  const found = new Set(await candidates(words.slice(0, -1), last, connect))
  for (const word of [...found].sort()) if (word.startsWith(last) && SHELL_SAFE.test(word)) screen.print(word)
}

async function candidates(before: readonly string[], last: string, connect: Connect): Promise<string[]> {
  const { name, args, incomplete } = parseCommandLine(before, ALL_OPTIONS)
  const command = findCommand(name)
  const previous = before.at(-1) ?? ''
  if (previous.startsWith('--') && incomplete.includes(keyOf(previous))) return valuesOf(keyOf(previous), args, connect)
  if (last.startsWith('-')) return optionsOf(command).flatMap((option) => option.match(/--\S+/g) ?? [])
  if (name === undefined) return COMMANDS.map(nameOf)
  // `--local` replaces the first argument of `drain` and `resume`.
  const placeholder =
    command?.usage.match(/(?<=[<[])[^>\]]+/g)?.[args.length + (before.includes('--local') ? 1 : 0)] ?? ''
  if (name === 'forget' && placeholder === 'node') return valuesOf('gone', args, connect)
  return valuesOf(name === 'services' && placeholder === 'name' ? 'service' : placeholder, args, connect)
}

/** Returns the possible values for `kind`, which is the name of an option or the placeholder of an argument. */
async function valuesOf(kind: string, [node]: readonly string[], connect: Connect): Promise<string[]> {
  if (kind.includes('|')) return kind.split('|')
  if (kind === 'state') return ['alive', 'suspect', 'dead', 'left']
  const client = ['node', 'gone', 'service', 'service.method'].includes(kind) ? await connect() : undefined
  if (client === undefined) return []
  const { members, live } = client
  if (kind === 'node') return live.map(({ name }) => name)
  if (kind === 'gone') return members.filter((member) => !live.includes(member)).map(({ name }) => name)
  const instances = client.instances().filter((instance) => node === undefined || instance.node === node)
  return instances.flatMap(({ service, methods }) =>
    kind === 'service' ? [service] : methods.map((method) => `${service}.${method}`),
  )
}
