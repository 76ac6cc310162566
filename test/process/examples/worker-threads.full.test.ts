/** Runs the recipe of the guide to worker threads with piscina. Each provider is a process, and the test is the caller. */
import { execFile } from 'node:child_process'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, isRpcError, type ShoalNode, stream } from '../../../src/index.ts'
import { recipeText, runCode } from '../../support/docs/recipe.ts'
import {
  CALLER,
  folderWith,
  GUIDE,
  MODULES,
  type Provider,
  SHARED,
  startProvider,
  THREADS,
  writeSources,
  writeWrappedProgram,
} from '../../support/docs/thread-pool-recipe.ts'
import { codeOf, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const piscina = join(MODULES, 'piscina')
const { Files, chunks } = runCode(SHARED, '{ Files, chunks }', { defineService, stream, z })
const nodes = new TestNodes()
let built: BuiltPackage
let caller: ShoalNode
let project: string

beforeAll(async () => {
  built = await BuiltPackage.make()
})
afterAll(() => built?.remove())
beforeEach(async () => {
  caller = await nodes.start('caller')
  project = folderWith({ shoal: built.home, piscina, zod: join(MODULES, 'zod') })
})
afterEach(() => nodes.close())

async function sort(file: string | Buffer, options = {}): Promise<string> {
  // biome-ignore lint/suspicious/noExplicitAny: the contract comes from the page, and has no type
  const files: any = caller.stub(Files, options)
  return String(await buffer(files.sort(chunks(Buffer.from(file)))))
}

describe('the thread pool', () => {
  let provider: Provider
  let unblock: () => void

  beforeEach(async () => {
    unblock = writeWrappedProgram(project)
    provider = await startProvider(caller, 'first', project, ['main.mjs'])
  })

  /** Starts jobs that block their threads until `unblock()`. Returns a function that checks their results. */
  function startBlockingJobs(count: number): () => Promise<void> {
    const ids = Array.from({ length: count }, (_, id) => id)
    const results = Promise.all(ids.map((id) => sort(`block\n${id}`).catch((error) => error)))
    return async () => expect(await results).toEqual(ids.map((id) => `${id}\nblock`))
  }

  function untilBlocked(count: number, { threads } = provider): Promise<boolean> {
    const show = () => threads('blocked')
    return until(`${count} jobs have blocked a thread`, () => threads('blocked').length === count, { show })
  }

  async function expectAllThreadsToWork(): Promise<void> {
    const earlierJobs = provider.threads('blocked').length
    const expectResults = startBlockingJobs(THREADS)
    await untilBlocked(earlierJobs + THREADS)
    unblock()
    await expectResults()
  }

  it('sorts a file of 30 MB', async () => {
    const count = 300_000
    const line = (number: number) => `${String(number).padStart(7, '0')} ${'ä'.repeat(46)}`
    const file = (lineAt: (index: number) => string) => Array.from({ length: count }, (_, at) => lineAt(at)).join('\n')
    // The factor is a prime that does not divide `count`, so each number occurs once.
    const shuffled = Buffer.from(file((index) => line((index * 7_919) % count)))
    expect(shuffled.length).toBeGreaterThan(30_000_000)
    // A diff of such strings would take too long.
    expect((await sort(shuffled)) === file(line), 'the result is the sorted file').toBe(true)
  })

  it('stops the thread of a cancelled job, and runs later jobs', async () => {
    const controller = new AbortController()
    const code = codeOf(sort('block', { signal: controller.signal }))
    await untilBlocked(1)
    controller.abort()
    expect(await code).toBe('CANCELLED')
    await until('a thread has stopped', () => provider.threads('stopped').length > 0)
    expect(provider.threads('stopped')).toEqual(provider.threads('blocked'))
    await expectAllThreadsToWork()
  })

  it.each([
    ['throw', 'the worker failed'],
    ['exit', 'exited with code: 3'],
  ])('fails a call with REMOTE if the worker %ss, and keeps working', async (mark, message) => {
    for (let job = 0; job <= THREADS; job++) {
      const error = await rejection(sort(mark))
      expect(error).toMatchObject({ code: 'REMOTE', message: expect.stringContaining(message) })
      expect(error, 'a thrown error loses its code').not.toHaveProperty('remote.code', 'BAD_FILE')
    }
    await expectAllThreadsToWork()
  })

  // A job that reaches the limit can abort the whole process, so this test only asks V8 for the limit.
  it('limits the heap of a thread to 512 MiB and its young generation', async () => {
    const limitMiB = Number(await sort('heap'))
    expect(limitMiB).toBeGreaterThanOrEqual(512)
    expect(limitMiB).toBeLessThan(1_024)
  })

  it.each([
    ['is not UTF-8', () => Buffer.from([0xff])],
    ['exceeds 50 MB', () => Buffer.alloc(50_000_001, 'a')],
  ])('throws the typed error for a file that %s', async (reason, file) => {
    const error = await rejection(sort(file()))
    expect(isRpcError(error, Files.errors.BAD_FILE), String(error)).toBe(true)
    expect(error).toMatchObject({ remote: { data: { reason: `the file ${reason}` } } })
    expect(await sort('b\na')).toBe('a\nb')
  })

  it('finishes its jobs and stops its threads when the service is deactivated, and works again after resume()', async () => {
    const expectResults = startBlockingJobs(THREADS)
    await untilBlocked(THREADS)
    const deactivated = caller.remote('control', 'deactivate', [], { timeout: 60_000 })
    await until('the service is delisted', () => caller.getNodes('files').length === 0)
    unblock()
    await Promise.all([expectResults(), deactivated])
    await until('all threads have stopped', () => provider.threads('stopped').length === THREADS)

    await caller.remote('control', 'resume', [], { timeout: 60_000 })
    await until('the service is listed', () => caller.getNodes('files').length === 1)
    expect(await sort('b\na')).toBe('a\nb')
  })

  it.skipIf(process.platform === 'win32')(
    'finishes its running jobs after SIGTERM and exits, and another instance runs the waiting jobs',
    async () => {
      const other = await startProvider(caller, 'second', project, ['main.mjs'])
      const waiting = 4
      const expectResults = startBlockingJobs(2 * THREADS + waiting)
      await Promise.all([untilBlocked(THREADS), untilBlocked(THREADS, other)])
      // On a busy machine, this gauge does not always count all of the waiting jobs.
      await until('jobs wait at the caller', () => caller.inspect().rpc.waitingForPlace > 0)

      provider.signal('SIGTERM')
      await until('the instance is delisted', () => !caller.getNodes('files').includes('first'))
      unblock()
      await expectResults()
      await until('the process has exited', () => !provider.isRunning)
      expect(await provider.exited).toMatchObject({ signal: 'SIGTERM' })
      await untilBlocked(THREADS + waiting, other)
      expect(provider.threads('blocked')).toHaveLength(THREADS)
    },
  )
})

describe('a start that fails once', () => {
  it('does not exit the process if idle threads cannot load their file', async () => {
    writeWrappedProgram(project, 'load')
    const provider = await startProvider(caller, 'first', project, ['main.mjs'])
    expect(provider.stderr).toContain('the file is broken')
    expect(await sort('b\na')).toBe('a\nb')
  })

  it('leaves no thread of the first pool running', async () => {
    writeWrappedProgram(project, 'job')
    const { threads } = await startProvider(caller, 'first', project, ['main.mjs'])
    await until('the first threads have stopped', () => threads('stopped').length >= THREADS)
    expect(threads('stopped').sort()).toEqual(['1', '2'])
    expect(await sort('b\na')).toBe('a\nb')
  })
})

describe('the program finds its worker file, from its own and from another working directory,', () => {
  const run = (command: string, args: string[]) => promisify(execFile)(command, args, { cwd: project })

  beforeEach(() => writeSources(project))

  /** Starts the program once in each directory, and runs the page's caller against each process. */
  async function expectToSort(folder: string, file: string, nodeArgs: string[] = []): Promise<void> {
    for (const [name, cwd, path] of [
      ['inside', folder, file],
      ['outside', temporaryFolder(), join(folder, file)],
    ] as const) {
      await startProvider(caller, name, cwd, [...nodeArgs, path])
      const node = { stub: (contract: typeof Files) => caller.stub(contract, { nodes: [name] }) }
      const call = runCode(`async function call() { ${CALLER}; return sorted }`, 'call', {
        node,
        Files,
        chunks,
        buffer,
      })
      expect(String(await call())).toBe('apple\npear')
    }
  }

  it('with the tsx command', () => expectToSort(project, 'main.mts', [join(MODULES, 'tsx/dist/cli.mjs')]))

  it('with node --import tsx', () =>
    expectToSort(project, 'main.mts', ['--import', pathToFileURL(join(MODULES, 'tsx/dist/loader.mjs')).href]))

  it('with Node.js directly', () => expectToSort(project, 'main.mts'))

  it('after compilation with tsc', async () => {
    // Another test checks the types of the code blocks.
    const options = ['--noCheck', '--module', 'nodenext', '--outDir', 'dist']
    await run(process.execPath, [join(MODULES, 'typescript/bin/tsc'), 'main.mts', 'sort-worker.mts', ...options])
    await expectToSort(project, 'dist/main.mjs')
  })

  it.skipIf(process.platform === 'win32')('as a bundle on a server that has only piscina', async () => {
    const [, , ...args] = recipeText(GUIDE, 'npx esbuild ').trim().split(' ')
    await run(join(MODULES, '.bin/esbuild'), args)
    const server = folderWith({ piscina })
    cpSync(join(project, 'dist'), join(server, 'dist'), { recursive: true })
    await expectToSort(server, 'dist/main.mjs')
  })
})
