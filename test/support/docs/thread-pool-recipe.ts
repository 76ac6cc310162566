/** Turns the code blocks of the guide to worker threads into a user's project, and runs its provider in processes. */
import { once } from 'node:events'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { transformSync } from 'esbuild'
import { onTestFinished } from 'vitest'
import { ManagedProcess } from '../../../harness/process.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { temporaryFolder } from '../temporary-file.ts'
import { until } from '../until.ts'
import { recipeText } from './recipe.ts'

export const GUIDE = 'worker-threads'
export const THREADS = 2
export const MODULES: string = resolve(import.meta.dirname, '../../../node_modules')

const main = recipeText(GUIDE, '// main.mts')
const WORKER = recipeText(GUIDE, '// sort-worker.mts')
/** The contract and the function `chunks`, which both sides use. */
export const SHARED: string = main.slice(0, main.indexOf('// On the provider:'))
export const CALLER: string = recipeText(GUIDE, '// On the caller:')

/** Adds the node that the page takes for granted, reports the threads, and lets a test control the registration. */
const PROVIDER = `
import { createNode } from 'shoal'
process.stdin.on('end', () => process.exit(1)).resume() // The process must not outlive its test.
process.on('worker', (worker) => {
  const { threadId } = worker
  worker.on('exit', () => console.log('stopped thread ' + threadId))
})
const node = await createNode()
${main.replace(CALLER, '').replace('await node.provide(', 'const registration = $&')}
await node.provide('control', {
  deactivate: () => registration.deactivate({ timeout: 30_000 }),
  resume: () => registration.resume(),
})
`

/** The step at which the threads of the first pool throw: while they load their file, or in the job of the start hook. */
export type FirstFailure = 'load' | 'job'

/** Throws, exits, reports its heap limit or blocks its thread for a marked input. Otherwise it calls the page's function. */
const wrappedWorker = (firstFailure?: FirstFailure): string => `
import { existsSync, writeSync } from 'node:fs'
import { getHeapStatistics } from 'node:v8'
import { threadId } from 'node:worker_threads'
import sortLines from './original-worker.mjs'
const failure = threadId <= ${THREADS} && '${firstFailure}'
if (failure === 'load') throw new Error('the file is broken')
export default function (file) {
  if (failure === 'job') throw new Error('the job is broken')
  const mark = new TextDecoder().decode(file.subarray(0, 5))
  if (mark === 'throw') throw Object.assign(new Error('the worker failed'), { code: 'BAD_FILE' })
  if (mark === 'exit') process.exit(3)
  if (mark === 'heap') return Buffer.from(String(getHeapStatistics().heap_size_limit / 2 ** 20))
  if (mark === 'block') {
    writeSync(1, 'blocked thread ' + threadId + '\\n')
    while (!existsSync(new URL('unblocked', import.meta.url))) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  }
  return sortLines(file)
}
`

/** Creates a folder for one test, in which only the packages at these paths are installed. */
export function folderWith(packages: Readonly<Record<string, string>>): string {
  const folder = temporaryFolder()
  mkdirSync(join(folder, 'node_modules'))
  for (const [name, path] of Object.entries(packages)) symlinkSync(path, join(folder, 'node_modules', name), 'junction')
  return folder
}

export function writeSources(folder: string): void {
  writeFileSync(join(folder, 'main.mts'), PROVIDER)
  writeFileSync(join(folder, 'sort-worker.mts'), WORKER)
}

/** Writes `main.mjs` with the wrapped worker. Returns a function that lets all blocked and later jobs finish. */
export function writeWrappedProgram(folder: string, firstFailure?: FirstFailure): () => void {
  const compile = (source: string) => transformSync(source, { loader: 'ts' }).code
  writeFileSync(join(folder, 'main.mjs'), compile(PROVIDER))
  writeFileSync(join(folder, 'original-worker.mjs'), compile(WORKER))
  writeFileSync(join(folder, 'sort-worker.mjs'), wrappedWorker(firstFailure))
  return () => writeFileSync(join(folder, 'unblocked'), '')
}

export interface Provider extends ManagedProcess {
  /** The IDs of the threads that have started a blocking job, or that have stopped. */
  threads(state: 'blocked' | 'stopped'): string[]
}

/** Runs Node.js with `args` until the end of the test. Resolves when the caller has discovered the services. */
export async function startProvider(caller: ShoalNode, name: string, cwd: string, args: string[]): Promise<Provider> {
  const env = {
    SHOAL_CLUSTER: caller.cluster,
    SHOAL_NAME: name,
    SHOAL_BIND: '127.0.0.1:0',
    SHOAL_SEEDS: caller.address,
  }
  const provider = new ManagedProcess(process.execPath, args, { name, cwd, env: { ...process.env, ...env } })
  // Unlike `exit`, this event also waits for the child process of the `tsx` command.
  const closed = once(provider.child, 'close')
  onTestFinished(async () => {
    provider.signal('SIGKILL')
    await closed
  })
  let output = ''
  provider.child.stdout?.on('data', (chunk) => {
    output += chunk
  })
  const isListed = (): boolean => {
    if (!provider.isRunning) throw new Error(`the provider exited: ${provider.stderr}`)
    return ['files', 'control'].every((service) => caller.getNodes(service).includes(name))
  }
  await until('the provider is listed', isListed, { show: () => provider.stderr })
  const threads = (state: string) => output.match(new RegExp(`(?<=^${state} thread )\\d+(?=\\n)`, 'gm')) ?? []
  return Object.assign(provider, { threads })
}
