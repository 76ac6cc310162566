/** Runs the completion scripts in real shells, with a fake `shoal` executable that echoes its arguments. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { completionScript } from '../../../src/cli/commands/completion.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

/** For each shell, a command that prints the completions of the line in `$LINE`. */
const ASK = {
  bash: `source ./script; COMP_LINE=$LINE; COMP_POINT=\${#LINE}; _shoal; echo "\${COMPREPLY[@]}"`,
  zsh: `compdef() {}; compadd() { shift; echo $@ }; source ./script; words=("\${(@s: :)LINE}"); CURRENT=$#words; _shoal`,
  fish: 'source ./script; complete -C "$LINE"',
}

for (const [shell, ask] of Object.entries(ASK)) {
  it.skipIf(spawnSync(shell, ['--version']).status !== 0)(
    `the ${shell} script passes all words to shoal, including the unfinished word`,
    () => {
      const cwd = temporaryFolder()
      writeFileSync(join(cwd, 'script'), completionScript(shell))
      writeFileSync(join(cwd, 'shoal'), '#!/bin/sh\necho "$3-$1-$2-$#"\n', { mode: 0o755 })
      const offered = (LINE: string): string => {
        const env = { LINE, HOME: cwd, PATH: `${cwd}:${process.env['PATH']}` }
        return spawnSync(shell, ['-c', ask], { cwd, env, encoding: 'utf8' }).stdout.trim()
      }
      expect([offered('shoal drain ap'), offered('shoal drain ')]).toEqual([
        'ap-__complete-drain-3',
        '-__complete-drain-3',
      ])
    },
  )
}
