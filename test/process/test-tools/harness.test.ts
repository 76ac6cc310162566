/** Tests the process harness that tests and benchmarks share. */
import { existsSync, mkdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { ProcessOwner, removeStaleFolders } from '../../../harness/process.ts'

interface Requests {
  add(a: number, b: number): number
  fail(): never
  hang(): Promise<never>
  emit(event: string): void
}

const owner = new ProcessOwner()
let library: string

beforeAll(async () => {
  library = await owner.bundle('harness/serve-requests.ts')
})
afterAll(() => owner.stop())

function start() {
  const program = `
    const { sendEvent, serveRequests } = await import(${JSON.stringify(library)})
    setInterval(() => {}, 1e6)
    serveRequests({
      add: (a, b) => a + b,
      fail: () => { throw new Error('handler error') },
      hang: () => new Promise(() => {}),
      emit: sendEvent,
    })`
  return owner.spawn<Requests>(process.execPath, ['--input-type=module', '--eval', program], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  })
}

it('matches replies and errors to concurrent requests, and delivers events', async () => {
  const child = start()
  const events: string[] = []
  child.onEvent<string>((event) => events.push(event))
  const failure = expect(child.request('fail')).rejects.toThrow('handler error')
  expect(await Promise.all([child.request('add', 1, 2), child.request('add', 3, 4)])).toEqual([3, 7])
  await failure
  await child.request('emit', 'hello')
  expect(events).toEqual(['hello'])
})

it('rejects a request when it times out, when the process exits, and after the process has exited', async () => {
  const child = start()
  await expect(child.requestWithin(1, 'hang')).rejects.toThrow('no reply within 1 ms')
  const pending = expect(child.request('hang')).rejects.toThrow('exited with SIGKILL')
  await child.kill()
  await pending
  await expect(child.request('add', 1, 2)).rejects.toThrow('not running')
})

it('makes a program exit when its IPC channel closes', async () => {
  const child = start()
  await child.request('add', 1, 2)
  child.child.disconnect()
  expect(await child.exited).toMatchObject({ code: 0 })
})

it('kills suspended and late processes and removes folders when the owner is released', async () => {
  const released = new ProcessOwner()
  const folder = released.createFolder()
  const startIdle = () => released.spawn(process.execPath, ['-e', 'setTimeout(() => {}, 60_000)'])
  const suspended = startIdle()
  suspended.signal('SIGSTOP')
  released.release()
  for (const child of [suspended, startIdle()]) expect(await child.exited).toMatchObject({ signal: 'SIGKILL' })
  expect(existsSync(folder)).toBe(false)
})

it('removes the folders of dead owners, and keeps those of live owners', async () => {
  const dead = owner.spawn(process.execPath, ['-e', ''])
  await dead.exited
  const stale = join(tmpdir(), `shoal-harness-${dead.pid}-test`)
  const live = join(tmpdir(), `shoal-harness-${process.pid}-test`)
  for (const folder of [stale, live]) mkdirSync(folder)
  removeStaleFolders()
  expect([existsSync(stale), existsSync(live)]).toEqual([false, true])
  rmSync(live, { recursive: true })
})
