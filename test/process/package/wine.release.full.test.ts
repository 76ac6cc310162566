/**
 * Runs the built package on the Windows build of Node.js under Wine. Wine uses the TCP stack of Linux, so these tests cover
 * paths, processes and console events, but not the network behaviour of Windows.
 */
import { randomBytes } from 'node:crypto'
import { copyFile, readdir, readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { codeBlocks } from '../../support/docs/code-blocks.ts'
import { type WindowsProcess, Wine, whyNoWine } from '../../support/package/wine.ts'
import { until } from '../../support/until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const CLI = 'node_modules/shoal/dist/cli.js'
const READY = /ready on win32 as (\d+)/

const obstacle = whyNoWine()
if (obstacle !== undefined) process.stderr.write(`\n!!! the tests under Wine are skipped: ${obstacle}\n\n`)

describe.skipIf(obstacle !== undefined)('on the Windows build of Node.js under Wine', () => {
  let wine: Wine

  beforeAll(async () => {
    wine = new Wine()
    await wine.start()
    await copyFile(join(ROOT, 'test/support/package/wine-server.mjs'), join(wine.project, 'server.js'))
  }, 600_000)

  afterAll(() => wine?.stop())

  /** Calls `TerminateProcess`, which gives the process no chance to clean up. */
  async function terminate(server: WindowsProcess): Promise<void> {
    const [, pid] = await server.printed(READY)
    expect(await wine.run(['-e', `process.kill(${pid})`])).toEqual({ status: 0, output: '' })
    await server.finished()
  }

  /** Returns those of the Windows pids whose processes are running. */
  async function running(pids: readonly number[]): Promise<number[]> {
    const isRunning = '(pid) => { try { return process.kill(pid, 0) } catch { return false } }'
    return JSON.parse((await wine.run(['-p', `JSON.stringify([${pids}].filter(${isRunning}))`])).output)
  }

  function providers(service: string, count: number): Promise<boolean> {
    const areListed = async () => (await wine.host.request('providers', service)).length === count
    return until(`the Linux node lists ${count} providers of ${service}`, areListed)
  }

  function becomes(name: string, state: string): Promise<boolean> {
    return until(`${name} is ${state}`, async () => (await wine.host.request('stateOf', name)) === state)
  }

  it('runs the example of the README', async () => {
    const example = codeBlocks('README.md', await readFile(join(ROOT, 'README.md'), 'utf8')).find(({ runs }) => runs)
    await wine.compile('readme.js', example!.code)
    expect(await wine.run(['readme.js'])).toEqual({ status: 0, output: 'Ada\n' })
  })

  // The next two tests run at the same time, because each of them waits for about 20 s.
  it.concurrent('runs the demo', async () => {
    const folder = join(ROOT, 'examples/demo')
    for (const name of await readdir(folder)) {
      const source = (await readFile(join(folder, name), 'utf8'))
        .replace('../../src/index.ts', 'shoal')
        .replaceAll(".ts'", ".js'")
      await wine.compile(name.replace(/\.ts$/, '.js'), source)
    }
    const { status, output } = await wine.run(['demo.js'])
    expect(status, output).toBe(0)
    expect(output).toMatch(/[1-9]\d* calls succeeded, 0 failed/)
  })

  it.concurrent('prints the pid of each program in shoal up, and kills a process tree that ignores Ctrl-C', async () => {
    await wine.write(
      'tree.js',
      `import { spawn } from 'node:child_process'
process.on('SIGINT', () => {})
setInterval(() => {}, 1_000)
const role = process.argv[2] ?? 'parent'
if (role === 'parent')
  for (const kind of ['attached', 'detached'])
    spawn(process.execPath, ['tree.js', kind], { detached: kind === 'detached', stdio: 'inherit' })
console.log(role, 'runs as', process.pid)`,
    )
    await wine.write('Procfile', 'api: node server.js\r\ntree: node tree.js\r\n')
    const up = await wine.node([CLI, 'up'], { WINEDEBUG: '-all,fixme+taskkill' })
    const pidIn = async (pattern: RegExp) => Number((await up.printed(pattern))[1])
    const api = await pidIn(READY)
    const parent = await pidIn(/parent runs as (\d+)/)
    const detached = await pidIn(/detached runs as (\d+)/)
    const all = [api, parent, await pidIn(/attached runs as (\d+)/), detached]
    expect(await pidIn(/node server\.js \(.*?pid (\d+)/)).toBe(api)
    expect(await pidIn(/node tree\.js \(.*?pid (\d+)/)).toBe(parent)
    expect(await running(all)).toEqual(all)

    await up.pressCtrlC()
    const { output } = await up.finished()
    // Only `taskkill /T` reaches a detached child. Wine 8 does not implement that flag, and reports each use of it.
    const survivors = output.includes('argument T not supported') ? [detached] : []
    expect(await running(all), output).toEqual(survivors)
  })

  // The Linux node opens the connection. Under Wine 8, an outgoing TLS connection fails if it has keep-alive enabled.
  it('exchanges encrypted gossip with a Linux node, and serves an encrypted call', async () => {
    const key = randomBytes(32).toString('base64')
    const seed = await wine.host.request('startNode', { cluster: 'encrypted', keys: [key] })
    const env = { SHOAL_CLUSTER: 'encrypted', SHOAL_SEEDS: seed, SHOAL_BIND: '127.0.0.1:0', SHOAL_KEYS: key }
    const server = await wine.node(['server.js'], env)
    await server.printed(READY)
    await providers('windows', 1)
    expect(await wine.host.request('call', 'echo', [7])).toBe(7)
    await terminate(server)
    await wine.host.request('closeNode')
  })

  describe('in a cluster of three Windows nodes and a Linux node', () => {
    const NAMES = ['win-1', 'win-2', 'win-3']
    let env: Record<string, string>
    let servers: WindowsProcess[]

    beforeAll(async () => {
      env = { SHOAL_CLUSTER: 'mixed', SHOAL_SEEDS: await wine.host.request('startNode', { cluster: 'mixed' }) }
      servers = await Promise.all(
        NAMES.map((name) =>
          wine.node(['server.js'], {
            ...env,
            SHOAL_NAME: name,
            SHOAL_BIND: '127.0.0.1:0',
            SHOAL_SNAPSHOT: `C:\\My Code\\app\\${name}.json`,
          }),
        ),
      )
      await Promise.all(servers.map((server) => server.printed(READY)))
      await providers('windows', 3)
      await providers('shoal.events', 3)
    })

    afterAll(() => wine.host.request('closeNode'))

    it('serves calls in both directions', async () => {
      expect(await wine.host.request('echoes', 4 << 20)).toBe(true)
      expect(await wine.host.request('call', 'callLinux', [])).toBe('linux')
    })

    it('serves a stream', async () => {
      expect(await wine.host.request('stream', 'count', [2_000])).toEqual([...Array(2_000).keys()])
    })

    it('delivers an event to every subscriber', async () => {
      await wine.host.request('publish', 'greeting', 'hello')
      await Promise.all(servers.map((server) => server.printed(/received hello/)))
    })

    it('writes the snapshot file to a path with a drive letter and a space', async () => {
      const read = () => readFile(join(wine.project, 'win-1.json'), 'utf8').catch(() => '')
      await until('the snapshot of win-1 lists win-2', async () => (await read()).includes('win-2'))
    })

    it.for([
      ['members', /win-3 .*alive/],
      ['services', /windows/],
      ['call windows.callLinux', /linux/],
      ['top', /win-3/],
    ] as const)('runs shoal %s', async ([command, expected]) => {
      const { status, output } = await wine.run([CLI, ...command.split(' ')], env)
      expect(status, output).toBe(0)
      expect(output).toMatch(expected)
    })

    it('runs shoal doctor', async () => {
      const { status, output } = await wine.run([CLI, 'doctor'], env)
      expect(status, output).toBe(0)
    })

    it('declares a terminated process dead, and calls the other instances', async () => {
      await terminate(servers[0]!)
      expect(await wine.host.request('call', 'name', [])).toMatch(/^win-[23]$/)
      await becomes('win-1', 'dead')
    })

    it('runs the stop hooks and leaves the cluster on Ctrl-C', async () => {
      for (const server of servers.slice(1)) {
        await server.pressCtrlC()
        expect((await server.finished()).output).toContain('the stop hook ran')
      }
      await becomes('win-2', 'left')
      await becomes('win-3', 'left')
    })
  })
})
