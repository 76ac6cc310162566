/**
 * Tests the image of `examples/deploy` without Docker. The steps of the Dockerfile run in a temporary folder, and its
 * command runs as PID 1 of a process namespace. The packages of this repository stand in for `npm ci`.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdtemp, readFile, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { until } from '../../support/until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const AS_FIRST = ['--user', '--map-root-user', '--pid', '--fork', '--mount-proc', '--kill-child']
const isPossible = spawnSync('unshare', [...AS_FIRST, 'true']).status === 0
if (!isPossible)
  process.stderr.write('\n!!! the Docker example is not run: unshare makes no process namespace here\n\n')

let image: string
let command: readonly string[] = []
const variables: Record<string, string> = {}
let container: ChildProcess | undefined

beforeAll(async () => {
  image = await mkdtemp(join(tmpdir(), 'shoal-image-'))
})

afterAll(async () => {
  container?.kill('SIGKILL')
  await rm(image, { recursive: true, force: true })
})

const STEPS: Readonly<Record<string, (rest: string) => Promise<unknown> | undefined>> = {
  FROM: () => undefined,
  WORKDIR: () => undefined,
  USER: () => undefined,
  ENV: async (rest) => {
    const [, name = '', value = ''] = /^(\w+)=(\S+)$/.exec(rest) ?? []
    variables[name] = value
  },
  COPY: async (rest) => {
    const names = rest.split(/\s+/)
    const to = names.pop() ?? ''
    // A fresh clone has no installed packages in its examples.
    const filter = (path: string): boolean => !path.endsWith('node_modules')
    for (const from of names)
      await cp(join(ROOT, from), join(image, to.endsWith('/') ? join(to, from) : to), { recursive: true, filter })
  },
  RUN: async (rest) => {
    if (rest === 'npm ci --include=dev --ignore-scripts')
      await symlink(join(ROOT, 'node_modules'), join(image, 'node_modules'))
    else await promisify(execFile)('sh', ['-c', rest], { cwd: image })
  },
  CMD: async (rest) => {
    command = JSON.parse(rest)
  },
}

it('can be built: each step finds the files that it needs', async () => {
  const lines = (await readFile(join(ROOT, 'examples/deploy/Dockerfile'), 'utf8')).split('\n')
  for (const line of lines.filter((each) => each !== '' && !each.startsWith('#'))) {
    const [, word = '', rest = ''] = /^(\S+)\s+(.*)$/.exec(line) ?? []
    expect(Object.keys(STEPS)).toContain(word)
    await STEPS[word]?.(rest)
  }
  expect(command.length).toBeGreaterThan(1)
})

it.skipIf(!isPossible)('leaves the cluster on SIGTERM when it runs as PID 1', async () => {
  const binds = { SHOAL_BIND: '127.0.0.1:0', SHOAL_HEALTH_BIND: '127.0.0.1:0' }
  const keys = { SHOAL_KEYS: Buffer.alloc(32, 1).toString('base64') }
  const env = {
    ...process.env,
    ...variables,
    ...binds,
    ...keys,
    SHOAL_NAME: 'greeter-0',
    SHOAL_CLUSTER: 'shop',
    SHOAL_SEEDS: '',
  }
  container = spawn('unshare', [...AS_FIRST, ...command], { cwd: image, env, stdio: ['ignore', 'pipe', 'inherit'] })
  let text = ''
  container.stdout?.on('data', (chunk) => {
    text += String(chunk)
  })
  await until('the server runs', () => text.includes('greeter-0 gossips at'), { within: 60_000, show: () => text })
  const children = await readFile(`/proc/${container.pid}/task/${container.pid}/children`, 'utf8')
  const first = Number(children)
  expect(first).toBeGreaterThan(1)
  const exited = once(container, 'exit')
  process.kill(first, 'SIGTERM')
  expect(await exited).toEqual([143, null])
})
