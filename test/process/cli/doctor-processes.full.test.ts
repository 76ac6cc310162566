/** Tests `shoal doctor` against real processes that run out of a resource or are killed. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { eventually } from '../../support/cli/run-cli.ts'
import { doctorFailures } from '../../support/cli/run-doctor.ts'

let program: Bundle
let first: ShoalNode
const children: ChildProcess[] = []

beforeAll(async () => {
  program = await bundle('test/support/cli/unhealthy-program.ts')
})
afterAll(() => rm(program.folder, { recursive: true }))
beforeEach(async () => {
  first = await createNode({ cluster: 'shop', name: 'first', bind: '127.0.0.1:0', seeds: [] })
  first.on('fault', () => {})
})
afterEach(async () => {
  await Promise.all([...children.splice(0).map(kill), first.close()])
})

async function start(problem: string): Promise<{ child: ChildProcess; address: string }> {
  const words = [process.execPath, '--max-old-space-size=100', program.file, problem, first.address]
  const child = spawn('sh', ['-c', 'ulimit -n 256; exec "$@"', 'sh', ...words], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  children.push(child)
  const [{ address }] = (await once(child, 'message')) as [{ address: string }]
  return { child, address }
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill('SIGKILL')) await once(child, 'exit')
}

it('reports a busy event loop, a nearly full heap and a shortage of file descriptors', async () => {
  await Promise.all(['busy', 'heavy', 'leaky'].map(start))
  await eventually(async () => {
    expect(await doctorFailures(first.address)).toEqual([
      expect.stringMatching(/^loops: the event loop of 'busy' is \d+ % busy/),
      expect.stringMatching(/^memory: 'heavy' uses \d+ of the 100 MiB of its heap.*--max-old-space-size/),
      expect.stringMatching(/^descriptors: 'leaky' uses \d+ of its 256 file descriptors/),
    ])
  })
})

it('reports a process that has no file descriptors left, both as a member and as the seed', async () => {
  const { address } = await start('full')
  await eventually(async () => {
    expect(await Promise.all([doctorFailures(first.address), doctorFailures(address)])).toEqual([
      [expect.stringMatching(/^descriptors: 'full' .*file descriptors.*ulimit -n/)],
      [expect.stringMatching(/^seeds: .*file descriptors.*ulimit -n/)],
    ])
  })
})

it('reports a process that has just been killed, and no unrelated problem', async () => {
  const { child } = await start('killed')
  await first.waitForServices(['users'])
  await kill(child)
  await eventually(async () => {
    const found = await doctorFailures(first.address)
    expect(found[0]).toMatch(/^deaths: 'killed' (died|has just died)/)
    expect(found.filter((line) => !/^(deaths|services): /.test(line))).toEqual([])
  })
})
