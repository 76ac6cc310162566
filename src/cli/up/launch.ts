/**
 * Decides how the command of a Procfile line is started. A command that runs a single program is started without a shell
 * around it, so that its pid is the pid of that program. Any other command is left to the system's shell.
 */
import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import type { Environment } from '../../node/options/environment.ts'

export interface Launch {
  /** A command for the shell, or with `args` the path of a program. */
  readonly command: string
  /** The arguments of a Windows program, as one string that the program parses itself. */
  readonly args?: string
  readonly env: Environment
  /** Whether a shell keeps running as the parent of the program. */
  readonly hasShell: boolean
}

/** A word of sh without operators or command substitution. It may be a redirection such as `2>&1`. */
const SH_WORD = /(?:'[^']*'|"(?:[^"\\`(]|\\.|(?<!\$)\()*"|\\.|[<>]&|[^\s'"\\`;&|()])+/.source
const SH_PROGRAM = new RegExp(
  `^((?:cd\\s+${SH_WORD}\\s*&&\\s*)?(?:\\w+=(?:${SH_WORD})?\\s+)*)(?!\\w+=)(${SH_WORD})(?:\\s+${SH_WORD})*\\s*$`,
)
/** The keywords and built-in commands of sh, which `exec` cannot run. */
const SH_BUILT_IN =
  /^(?:[!#.:[{].?|#.*|alias|builtin|cd|command|echo|eval|exit|export|kill|printf|read|set|source|test|time|trap|type|ulimit|umask|unset|wait)$/
/** A redirection can be followed by assignments, which `exec` would take for the program. */
const SH_REDIRECTION = /^\d*[<>]/
/** An expansion such as `${A:-x y}` keeps its spaces inside one word, which `SH_WORD` does not recognize. */
const SH_SPACED_EXPANSION = /\$\{[^}]*\s/

const CMD_ASSIGNMENT = /^(\w+)=(?:"([^"$%]*)"|'([^']*)'|([^\s"'$%&|<>;]*))\s+/
/** A program and its arguments, without the operators and variables of cmd.exe. */
const CMD_PROGRAM = /^(?:"([^"%]+)"|([^\s"%&|<>^()]+))((?:\s(?:"[^"%]*"|[^"%&|<>^])*)?)$/
/** The built-in commands of cmd.exe that Git for Windows also installs as programs. */
const CMD_BUILT_IN = /^(?:date|dir|echo|mkdir|rmdir)$/i

export function planLaunch(line: string, cwd: string, env: Environment, platform: string): Launch {
  const command = expand(line, env)
  return platform === 'win32' ? planForWindows(command, cwd, env) : planForSh(command, env)
}

/**
 * Replaces `$PORT` and `$PS` as foreman does, which also works in single quotes and on Windows. A variable that the
 * command assigns itself is left to the shell.
 */
function expand(command: string, env: Environment): string {
  return command.replace(/(?<![\\$])\$(PORT|PS)\b/g, (text, name: string) =>
    new RegExp(`(?<![\\w$])${name}=(?!"?\\$${name}\\b)|\\b(for|read) ${name}\\b`).test(command)
      ? text
      : (env[name] ?? text),
  )
}

/** The shell still expands the command, and `exec` then replaces the shell with the program. */
function planForSh(command: string, env: Environment): Launch {
  const [, setup = '', program] = SH_PROGRAM.exec(command) ?? []
  if (
    program === undefined ||
    SH_BUILT_IN.test(program) ||
    SH_REDIRECTION.test(program) ||
    SH_SPACED_EXPANSION.test(setup)
  )
    return { command, env, hasShell: true }
  return { command: program === 'exec' ? command : `${setup}exec ${command.slice(setup.length)}`, env, hasShell: false }
}

function planForWindows(command: string, cwd: string, env: Environment): Launch {
  // cmd.exe does not know the form `NAME=value program`.
  const [assignment, name = '', ...values] = CMD_ASSIGNMENT.exec(command) ?? []
  if (assignment !== undefined)
    return planForWindows(command.slice(assignment.length), cwd, { ...env, [spellingOf(name, env)]: values.join('') })
  const [, quoted, bare, args = ''] = CMD_PROGRAM.exec(command) ?? []
  const program = quoted ?? bare
  const file = program === undefined || CMD_BUILT_IN.test(program) ? undefined : findProgram(program, cwd, env)
  // A batch file, such as npx.cmd, needs cmd.exe.
  if (file === undefined || !/\.exe$/i.test(file)) return { command, env, hasShell: true }
  return { command: file, args: args.trim(), env, hasShell: false }
}

/** Searches as cmd.exe does: the working directory first, then `PATH`, and in each folder the extensions in order. */
function findProgram(program: string, cwd: string, env: Environment): string | undefined {
  const listOf = (name: string): string[] | undefined => env[spellingOf(name, env)]?.replaceAll('"', '').split(';')
  const folders = ['.', ...(/[\\/]/.test(program) ? [] : (listOf('PATH') ?? []))]
  const extensions = /\.exe$/i.test(program) ? [''] : (listOf('PATHEXT') ?? ['.com', '.exe', '.bat', '.cmd'])
  return folders.flatMap((folder) => extensions.map((each) => resolve(cwd, folder, program + each))).find(isFile)
}

/** On Windows, the names of variables are case-insensitive, and `PATH` is usually spelled `Path`. */
function spellingOf(name: string, env: Environment): string {
  return Object.keys(env).find((key) => key.toUpperCase() === name.toUpperCase()) ?? name
}

function isFile(path: string): boolean {
  // A folder in PATH may be missing or unreadable.
  return tryOrUndefined(() => statSync(path).isFile()) === true
}
