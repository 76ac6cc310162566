/**
 * The `completion` command and shell completion. Each script passes the words typed so far to `shoal __complete`, which
 * suggests commands, options and names from the cluster. Without a suggestion, the shell completes file names.
 */
import type { CAC, Command } from 'cac'
import type { ClusterClient } from '../../client/cluster-client.js'
import { CliError } from '../cli-error.js'

const SCRIPTS: Readonly<Record<string, string>> = {
  bash: `_shoal() {
  local words line=\${COMP_LINE:0:COMP_POINT} word
  read -ra words <<< "$line"
  [[ $line == *' ' ]] && words+=('')
  COMPREPLY=()
  # Bash replaces only what follows the last colon.
  local last=\${words[\${#words[@]}-1]}
  local before=\${last%"\${last##*:}"}
  while read -r word; do COMPREPLY+=("\${word#"$before"}"); done < <(shoal __complete "\${words[@]:1}" 2>/dev/null)
}
complete -o default -F _shoal shoal`,
  zsh: `#compdef shoal
_shoal() {
  local -a found
  found=(\${(f)"$(shoal __complete "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
  if (( $#found )); then compadd -- $found; else _files; fi
}
if [[ $funcstack[1] == _shoal ]]; then _shoal; else compdef _shoal shoal; fi`,
  fish: `function __shoal_complete
  set -l words (commandline -opc)
  set -e words[1]
  set -l last (commandline -ct)
  set -l found (shoal __complete $words "$last" 2>/dev/null)
  if set -q found[1]; printf '%s\\n' $found; else; __fish_complete_path "$last"; end
end
complete -c shoal -f -a '(__shoal_complete)'`,
}

/** Names come from the network, so only names without shell metacharacters are suggested. */
const SHELL_SAFE = /^[\w.:@/+-]+$/

/** Throws a CliError for an unsupported shell. */
export function completionScript(shell: string): string {
  const script = Object.hasOwn(SCRIPTS, shell) ? SCRIPTS[shell] : undefined
  if (script === undefined)
    throw new CliError('usage', `unsupported shell '${shell}': completion is available for bash, zsh and fish`)
  return script
}

/** Returns the completions of the last word. `connect` resolves with undefined if the cluster is unreachable. */
export async function complete(
  cli: CAC,
  words: readonly string[],
  connect: () => Promise<ClusterClient | undefined>,
): Promise<string[]> {
  const last = words.at(-1) ?? ''
  const found = await candidates(cli, words.slice(0, -1), last, connect)
  return [...new Set(found)].filter((word) => word.startsWith(last) && SHELL_SAFE.test(word)).sort()
}

async function candidates(
  cli: CAC,
  before: readonly string[],
  last: string,
  connect: () => Promise<ClusterClient | undefined>,
): Promise<string[]> {
  const optionOf = (word: string | undefined): Command['options'][number] | undefined =>
    [cli.globalCommand, ...cli.commands]
      .flatMap(({ options }) => options)
      .find(({ rawName }) => flagsOf(rawName).includes(word ?? ''))
  const [name, ...args] = before.filter(
    (word, at) => !word.startsWith('-') && optionOf(before[at - 1])?.required !== true,
  )
  const command = cli.commands.find((each) => each.name === name)
  const option = optionOf(before.at(-1))
  if (option?.required === true) return valuesOf(option.name, args, connect)
  if (last.startsWith('-'))
    return [...cli.globalCommand.options, ...(command?.options ?? [])].flatMap(({ rawName }) => flagsOf(rawName))
  if (name === undefined) return cli.commands.map((each) => each.name)
  // `--local` replaces the first argument of `drain` and `resume`.
  const placeholder = command?.args[args.length + (before.includes('--local') ? 1 : 0)]?.value ?? ''
  if (name === 'forget' && placeholder === 'node') return valuesOf('gone', args, connect)
  return valuesOf(name === 'services' && placeholder === 'name' ? 'service' : placeholder, args, connect)
}

function flagsOf(rawName: string): string[] {
  return rawName.match(/--[a-z-]+/g) ?? []
}

/** Returns the possible values for `kind`, which is the name of an option or the placeholder of an argument. */
async function valuesOf(
  kind: string,
  [node]: readonly string[],
  connect: () => Promise<ClusterClient | undefined>,
): Promise<string[]> {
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
