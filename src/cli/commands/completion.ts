/**
 * The `completion` command. Each script passes the words typed so far to `shoal __complete`. Without a suggestion, the
 * shell completes file names.
 */
import { CliError } from '../cli-error.ts'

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

/** Throws a CliError for an unsupported shell. */
export function completionScript(shell: string): string {
  const script = Object.hasOwn(SCRIPTS, shell) ? SCRIPTS[shell] : undefined
  if (script === undefined)
    throw new CliError('usage', `unsupported shell '${shell}': completion is available for bash, zsh and fish`)
  return script
}
