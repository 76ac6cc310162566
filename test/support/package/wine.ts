/**
 * Runs the Windows build of Node.js under Wine, in a fresh Wine prefix.
 *
 * All processes run in a network namespace that has only loopback, and in a process namespace. When the host program
 * exits, the kernel therefore kills every Wine process, including the server and the services that detach themselves.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { transform } from 'esbuild'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import { until } from '../until.ts'
import type { WineHostRequests } from './wine-host.ts'

export interface WindowsProcess {
  /** Everything that the process has written to stdout and stderr. */
  output(): string
  /** Waits until the output matches. */
  printed(pattern: RegExp): Promise<RegExpExecArray>
  /** Waits until the process has exited. `status` is its exit code, or the Linux signal that killed it. */
  finished(): Promise<{ status: number | string; output: string }>
  /** Wine turns SIGINT into the Ctrl-C event of the console, for this process only. */
  pressCtrlC(): Promise<void>
}

type Variables = Readonly<Record<string, string>>

const ROOT = resolve(import.meta.dirname, '../../..')
/** `.ci/run` installs the Windows build of Node.js here. */
const NODE_EXE = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'shoal-ci/wine/winnode/node.exe')
const PATH = `${process.env['PATH']}:/usr/sbin:/sbin`
/** The shell stays as PID 1, because it reaps the orphans that Wine creates and Node.js would not. */
const IN_NAMESPACES = [
  ...['unshare', '--user', '--map-root-user', '--net', '--pid', '--kill-child', '--mount-proc'],
  ...['bash', '-c', 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && "$@"; exit', 'bash'],
]
/** Only guards against a hang. Wine starts processes slowly on a busy machine. */
const WAIT = { within: 240_000, every: 50 }

/** Returns the reason why Wine cannot run here, or undefined if it can. */
export function whyNoWine(): string | undefined {
  if (process.platform !== 'linux' || process.arch !== 'x64') return 'they need Linux on x64'
  if (spawnSync('wine', ['--version']).status !== 0) return 'wine is not installed'
  if (!existsSync(NODE_EXE)) return `${NODE_EXE} is missing`
  const [command = '', ...args] = IN_NAMESPACES
  return spawnSync(command, [...args, 'true']).status === 0 ? undefined : 'unshare and ip cannot set up the namespaces'
}

export class Wine {
  readonly #owner = new ProcessOwner()
  readonly #folder = this.#owner.createFolder()
  readonly #prefix = join(this.#folder, 'prefix')
  /** The folder of a user's project, `C:\My Code\app`, in which the built package is installed. */
  readonly project: string = join(this.#prefix, 'drive_c/My Code/app')
  #host: ManagedProcess<WineHostRequests> | undefined
  #outputFiles = 0

  /** The Linux program in the same network namespace. */
  get host(): ManagedProcess<WineHostRequests> {
    if (this.#host === undefined) throw new Error('Wine has not been started')
    return this.#host
  }

  /** Creates the prefix and the project. Call `stop()` afterwards, even if this method rejects. */
  async start(): Promise<void> {
    const program = await this.#owner.bundle('test/support/package/wine-host.ts')
    this.#host = this.#owner.fork<WineHostRequests>(program, { name: 'the Wine host', wrapper: IN_NAMESPACES })
    await mkdir(this.#prefix)
    // The server would otherwise exit after each program. Node.js refuses Windows 7, which Wine reports by default.
    await this.#setUp('wineserver', '--persistent')
    await this.#setUp('wine', 'wineboot', '--init')
    await this.#setUp('wine', 'winecfg', '-v', 'win10')

    const installed = join(this.project, 'node_modules/shoal')
    for (const name of ['dist', 'package.json']) await cp(join(ROOT, name), join(installed, name), { recursive: true })
    await symlink(join(ROOT, 'node_modules'), join(installed, 'node_modules'))
    await this.write('package.json', '{ "type": "module" }')
  }

  /** Writes a file into the project. */
  write(name: string, text: string): Promise<void> {
    return writeFile(join(this.project, name), text)
  }

  /** Compiles TypeScript on Linux and writes the result into the project, because Wine cannot start esbuild or tsx. */
  async compile(name: string, source: string): Promise<void> {
    await this.write(name, (await transform(source, { loader: 'ts', format: 'esm', target: 'node26' })).code)
  }

  /** Starts `node.exe` in the project. */
  node(args: readonly string[], env: Variables = {}): Promise<WindowsProcess> {
    return this.#spawn('wine', [NODE_EXE, ...args], this.project, env)
  }

  /** Runs `node.exe` in the project until it exits. */
  async run(args: readonly string[], env: Variables = {}): ReturnType<WindowsProcess['finished']> {
    return (await this.node(args, env)).finished()
  }

  /** Ends all processes and removes the prefix. */
  async stop(): Promise<void> {
    // If the host exits by itself, `unshare` exits only after the last process of the namespace has gone.
    if (this.#host?.child.connected) this.#host.child.disconnect()
    await this.#host?.killAfter(30_000)
    await this.#owner.stop()
  }

  async #setUp(command: string, ...args: string[]): Promise<void> {
    const { status, output } = await (await this.#spawn(command, args, this.#folder, {})).finished()
    if (status !== 0) throw new Error(`'${command} ${args.join(' ')}' exited with ${status}: ${output}`)
  }

  async #spawn(command: string, args: readonly string[], cwd: string, variables: Variables): Promise<WindowsProcess> {
    const outputFile = join(this.#folder, `output-${++this.#outputFiles}.txt`)
    const env = {
      PATH,
      HOME: this.#folder,
      TMPDIR: this.#folder,
      LANG: 'C.UTF-8',
      WINEPREFIX: this.#prefix,
      WINEPATH: `Z:${dirname(NODE_EXE)}`,
      WINEDEBUG: '-all',
      // Wine would otherwise offer to download .NET and a browser engine, and create menu entries.
      WINEDLLOVERRIDES: 'mscoree=;mshtml=;winemenubuilder.exe=',
      ...variables,
    }
    const pid = await this.host.request('spawn', { command, args, cwd, env, outputFile })
    const output = (): string => readFileSync(outputFile, 'utf8')
    const wait = { ...WAIT, show: output }
    const name = `'${args.join(' ')}'`
    const status = async () => (await this.host.request('status', pid)) ?? undefined
    return {
      output,
      printed: (pattern) =>
        until(
          `${name} prints ${pattern}`,
          async () => {
            const hasExited = (await status()) !== undefined
            const match = pattern.exec(output()) ?? undefined
            if (match === undefined && hasExited) throw new Error(`${name} exited without ${pattern}:\n${output()}`)
            return match
          },
          wait,
        ),
      finished: async () => ({ status: await until(`${name} exits`, status, wait), output: output() }),
      pressCtrlC: async () => void (await this.host.request('signal', pid, 'SIGINT')),
    }
  }
}
