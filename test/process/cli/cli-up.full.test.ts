/** Tests the `up` command with real processes that are configured only through their environment. */
import { type SpawnSyncReturns, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { PassThrough } from 'node:stream'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import { runCommand } from '../../../src/cli/command-line.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { temporaryFile } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

/** A command that exits 200 ms after SIGTERM, or by itself if the test fails to stop it. */
const WAITING = `"${process.execPath}" -e "process.on('SIGTERM', () => setTimeout(() => { console.log('has left'); process.exit() }, 200)); setTimeout(() => {}, 120000); console.log('runs')"`

let program: Bundle
let folder: string
beforeAll(async () => {
  program = await bundle('test/support/nodes/plain-program.ts')
  folder = await mkdtemp(join(tmpdir(), 'shoal-up-'))
})
afterAll(() => Promise.all([folder, program.folder].map((path) => rm(path, { recursive: true, force: true }))))

async function up(text: string, screen = recordingScreen()): Promise<void> {
  const file = join(folder, 'Procfile')
  await writeFile(file, text)
  return runCommand(['up', file], { PATH: process.env['PATH'], SHOAL_CLUSTER: `up-${process.pid}` }, screen)
}

it('forms one cluster, keeps running when a process fails, and stops all processes gracefully on Ctrl-C', async () => {
  const screen = recordingScreen()
  const start = `"${process.execPath}" "${program.file}"`
  const running = up(
    `# the shop\r\nweb: ${start}\r\n\r\nusers: ${start}\r\nusers : ${start}\r\nbad: exit 3\r\n`,
    screen,
  )
  const said = (what: string): string[] => screen.printed.filter((line) => line.endsWith(what)).sort()
  try {
    await until('all see each other', () => said('sees three').length === 3, { within: 25_000 })
  } finally {
    screen.interrupt()
  }
  await expect(running).rejects.toThrow('failed: bad')
  expect(said('has left')).toEqual(['users.1 | has left', 'users.2 | has left', 'web     | has left'])
  expect(screen.notes).toContain('bad     | exited with code 3')
})

it('shows one line for each important record of `logger: console`, and no joins', async () => {
  const screen = recordingScreen()
  onTestFinished(screen.interrupt)
  const running = up(`a: "${process.execPath}" "${program.file}" --log\n`.repeat(3), screen)
  const seeThree = (): string[] => screen.printed.filter((line) => line.endsWith('sees three'))
  await until('all see each other', () => seeThree().length === 3, { within: 25_000 })
  screen.interrupt()
  await running
  expect(screen.printed).toContain("a.1 | service 'plain' is up on 'a.1'")
  expect(screen.printed.filter((line) => /joined the cluster|event:/.test(line))).toEqual([])
})

it('reads a Procfile with a BOM and CRLF, and explains an invalid Procfile', async () => {
  const screen = recordingScreen()
  await up('\ufeffweb: echo $SHOAL_BIND\r\n', screen)
  expect(screen.printed).toEqual([expect.stringMatching(/^web \| 127\.0\.0\.1:\d+$/)])
  await expect(up('web: true\nnode web.js')).rejects.toThrow(
    /line 2 of .* is 'node web.js', but each line must have a name/,
  )
  await expect(up('# nothing')).rejects.toThrow(/defines no process/)
})

it('stops the program when its shell, whose pid was printed, is killed', async () => {
  const screen = recordingScreen()
  onTestFinished(screen.interrupt)
  const running = up(`web: ${WAITING}; true`, screen)
  await until('it runs', () => screen.printed.includes('web | runs'))
  const pid = Number(/\(shell pid (\d+),/.exec(screen.notes.join())?.[1])
  expect(pid).toBeGreaterThan(1)
  process.kill(pid, 'SIGTERM')
  await expect(running).rejects.toThrow('failed: web')
  expect(screen.printed).toEqual(['web | runs', 'web | has left'])
})

/** Prints its pid. It ignores SIGTERM if it has the argument `stubborn`. */
const PID_PRINTER = `"${process.execPath}" -e "if (process.argv[1]) process.on('SIGTERM', () => {}); console.log(process.pid); setTimeout(() => {}, 120000)"`

/** A zombie counts as exited, because the init process of a container may never collect it. */
function isRunning(pid: number): boolean {
  return /^\s*[^Z\s]/.test(spawnSync('ps', ['-o', 'stat=', '-p', String(pid)], { encoding: 'utf8' }).stdout)
}

it('prints the pid of the program, and restarts a running or a failed process without the others', async () => {
  const typed = new PassThrough()
  const screen = { ...recordingScreen(), input: () => typed }
  onTestFinished(screen.interrupt)
  const running = up(`a: ${PID_PRINTER}\na: cd . && X=1 ${PID_PRINTER} 2>&1\nb: ${PID_PRINTER}`, screen)
  const pidsOf = (label: string): number[] =>
    screen.printed.filter((line) => line.startsWith(label)).map((line) => Number(line.split('|')[1]))
  await until('all processes run', () => screen.printed.length === 3)
  for (const pid of pidsOf('')) expect(screen.notes.join()).toContain(`(pid ${pid},`)
  typed.write('restart c\r\nrestart a.2\r\n')
  await until('a.2 has restarted', () => pidsOf('a.2').length === 2)
  expect(screen.notes).toContain('To restart a process, type restart and one of these names: a.1, a.2, b')
  expect(['a.1', 'a.2', 'b'].flatMap(pidsOf).map(isRunning)).toEqual([true, false, true, true])
  process.kill(pidsOf('b')[0] ?? Number.NaN, 'SIGKILL')
  await until('b has exited', () => screen.notes.includes('b   | was terminated by SIGKILL'))
  typed.end('restart b\n')
  await until('b has restarted', () => pidsOf('b').length === 2)
  screen.interrupt()
  await running
  expect(pidsOf('').map(isRunning)).toEqual([false, false, false, false, false])
})

it('kills descendants that ignore SIGTERM, even if they are detached or their output is redirected', async () => {
  const log = join(folder, 'pids')
  await writeFile(log, '')
  await writeFile(
    join(folder, 'parent.cjs'),
    "require('child_process').spawn(process.env.CHILD, { shell: true, detached: true, stdio: 'inherit' })",
  )
  const stubborn = `${PID_PRINTER} stubborn >>pids 2>&1`
  await writeFile(join(folder, 'child.sh'), stubborn)
  const screen = recordingScreen()
  onTestFinished(screen.interrupt)
  const running = up(`a: ${stubborn}; true\nb: CHILD='sh child.sh' "${process.execPath}" parent.cjs`, screen)
  const pids = (): number[] => readFileSync(log, 'utf8').match(/\d+/g)?.map(Number) ?? []
  await until('both run', () => pids().length === 2)
  screen.interrupt()
  await running
  await until('both have exited', () => !pids().some(isRunning))
  expect(screen.notes).toContain('a | did not stop within 20 s, and is killed')
}, 90_000)

it('stops a process that a command started in the background', async () => {
  const log = join(folder, 'log')
  await writeFile(log, '')
  await up(`web: ${WAITING} >>log 2>&1 & until [ -s log ]; do sleep 0.1; done`)
  await until('it has left', () => readFileSync(log, 'utf8').includes('has left'))
})

it('stops the processes gracefully when one Ctrl-C is delivered twice, as under npx', async () => {
  const cli = await BuiltPackage.make()
  onTestFinished(() => cli.remove())
  await writeFile(join(folder, 'Procfile'), `web: ${WAITING}`)
  const command = spawn(process.execPath, [join(cli.home, 'dist/cli.js'), 'up'], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  onTestFinished(() => void command.kill())
  let printed = ''
  command.stdout.on('data', (bytes) => (printed += bytes))
  await until('it runs', () => printed.includes('runs'))
  // The signals differ because the OS may merge two identical signals.
  command.kill('SIGINT')
  command.kill('SIGTERM')
  expect([await once(command, 'close'), printed]).toEqual([[0, null], 'web | runs\nweb | has left\n'])
})

/** Runs a Procfile in a folder of its own, and returns the output lines in alphabetical order. */
async function outputOf(procfile: string, dotenv: string, screen = recordingScreen()): Promise<string[]> {
  const file = temporaryFile(procfile, 'Procfile')
  writeFileSync(join(dirname(file), '.env'), dotenv)
  await runCommand(['up', file], { PATH: process.env['PATH'] }, screen)
  return [...screen.printed].sort()
}

it('reads .env, names each process, and keeps the settings of a deployment from the processes', async () => {
  const print =
    'echo $SHOAL_CLUSTER $SHOAL_NAME $PS "[$SHOAL_RPC_BIND$SHOAL_SNAPSHOT$SHOAL_REQUIRE_SEED]" $SHOAL_HEALTH_BIND'
  const dotenv =
    'SHOAL_CLUSTER=shop\nSHOAL_NAME=x\nSHOAL_RPC_BIND=0.0.0.0:7947\nSHOAL_SNAPSHOT=s\nSHOAL_REQUIRE_SEED=1\nSHOAL_HEALTH_BIND=0.0.0.0:8080'
  const screen = recordingScreen()
  const lines = await outputOf(`users: SHOAL_KEYS=c2VjcmV0 true; ${print}\nweb: ${print}`, dotenv, screen)
  expect(lines).toEqual([
    expect.stringMatching(/^users \| shop users.1 users.1 \[\] 127.0.0.1:\d+$/),
    expect.stringMatching(/^web {3}\| shop web.1 web.1 \[\] 127.0.0.1:\d+$/),
  ])
  expect(new Set(lines.map((line) => line.split(':')[1])).size).toBe(2)
  expect(screen.notes).toContainEqual(expect.stringMatching(/^Ignoring SHOAL_RPC_BIND, /))
  expect(screen.notes.join()).not.toContain('c2VjcmV0')
})

it('allows gossip on loopback, leaves unset variables unset, and says which address the name is for', async () => {
  const print = 'web: echo $SHOAL_ALLOW $(env | grep -c SHOAL_RPC_BIND) $SHOAL_BIND $SHOAL_UP_NODE'
  expect(await outputOf(print, 'SHOAL_ALLOW=[10.0.0.0/8]')).toEqual([
    expect.stringMatching(/^web \| 10.0.0.0\/8,127.0.0.1 0 (\S+) web.1@\1$/),
  ])
})

it('counts ports from PORT as foreman does, and skips a port that is taken on another address', async () => {
  const server = createServer().listen(0, '127.0.0.2')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const base = (server.address() as AddressInfo).port
  const screen = recordingScreen()
  const lines = await outputOf("a: echo '$PORT'\nb: echo $PORT\nc: PORT=1; echo $PORT", `PORT=${base}`, screen)
  const [a, b, c] = lines.map((line) => Number(line.slice('a | '.length)))
  // Other programs may use the ports that follow, so the exact numbers are unknown.
  expect(a).toBeGreaterThan(base)
  expect(b).toBeGreaterThanOrEqual(base + 100)
  expect(c).toBe(1)
  expect(screen.notes).toContain(`warning: port ${base} is taken, so a gets ${a}`)
  await expect(outputOf('a: true', 'PORT=http')).rejects.toThrow("PORT must be a port number up to 65535, got 'http'")
})

it('keeps the input of a watcher open', async () => {
  // `timeout` exits with 124 only if `cat` is still waiting for input.
  expect(await outputOf('css: timeout 0.3 cat; echo $?', '')).toEqual(['css | 124'])
})

it('gives projects that start together different ports, even if their processes never listen', async () => {
  const screens = [recordingScreen(), recordingScreen(), recordingScreen()]
  const line = 'css: echo $SHOAL_BIND $PORT; cat\n'
  const running = screens.map((screen) => outputOf(line.repeat(2), '', screen))
  try {
    await until('all processes run', () => screens.every(({ printed }) => printed.length === 2))
  } finally {
    for (const screen of screens) screen.interrupt()
  }
  const ports = (await Promise.all(running)).flat().flatMap((text) => text.split(' ').slice(2))
  expect(new Set(ports).size).toBe(12)
})

it('avoids the seeds of a node that has outlived its command', async () => {
  const [first = ''] = await outputOf('a: echo $SHOAL_BIND', '')
  const port = Number(first.split(':')[1])
  const orphan = createServer().listen(port + 1, '127.0.0.1')
  onTestFinished(() => void orphan.close())
  await once(orphan, 'listening')
  expect(await outputOf('a: echo $SHOAL_BIND', '')).not.toEqual([first])
})

it('reads variables from a pipe in the built CLI, and never continues without them', async () => {
  const cli = await BuiltPackage.make()
  onTestFinished(() => cli.remove())
  const procfile = temporaryFile('web: echo $SHOAL_CLUSTER')
  const run = (script: string): SpawnSyncReturns<string> =>
    spawnSync('sh', ['-c', script, process.execPath, join(cli.home, 'dist/cli.js'), procfile], {
      input: 'SHOAL_CLUSTER=piped',
      encoding: 'utf8',
    })
  // The input of a spawned process is a socket, and `cat` turns it into a pipe.
  expect(run('"$0" "$1" up "$2" --env /dev/stdin').stdout).toBe('web | piped\n')
  expect(run('cat | "$0" "$1" up "$2" --env /dev/stdin').stdout).toBe('web | piped\n')
  expect(run('true | "$0" "$1" up "$2" --env /dev/stdin')).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('the pipe /dev/stdin is empty'),
  })
  expect(readFileSync(join(cli.home, 'dist/THIRD-PARTY-LICENSES.txt'), 'utf8')).toMatch(/^dotenv\n\nCopyright/m)
})
