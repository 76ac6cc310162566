/** What the caller gets if a stop hook closes the database of a handler that is still running. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { addReplyMetadata, defineService, method, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Ending = 'throws' | 'throws a listed error' | 'returns'

const Reports = defineService(
  'reports',
  { version: '1.0.0', errors: { NO_DATA: z.null() } },
  { build: method<[Ending], string>({ idempotent: true }), send: method<[Ending], string>() },
)

let net: TestNetwork
let web: ShoalNode
let old: ShoalNode
let closeDatabase: () => void

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  web = await net.node({ name: 'web' })
  old = await net.node({ name: 'old' })
  old.on('fault', () => {})
})
afterEach(() => net.close())

const stop = async (): Promise<void> => {
  closeDatabase()
  await net.sleep(100)
}

async function provideOld(options: object = { stop }) {
  const closed = new Promise<void>((resolve) => {
    closeDatabase = resolve
  })
  const run = async (ending: Ending): Promise<string> => {
    addReplyMetadata([['from', 'old']])
    await closed
    if (ending === 'returns') return 'old'
    throw ending === 'throws' ? Object.assign(new Error('closed'), { code: 'POOL' }) : Reports.errors.NO_DATA(null)
  }
  const registration = await old.provide(Reports, { build: run, send: run }, options)
  await net.settled()
  return registration
}

/** Makes a call to the old instance, starts a new instance, and then runs `interrupt`. */
async function callDuring(interrupt: () => unknown, name: 'build' | 'send', ending: Ending, options = {}) {
  const answer = web.callCb(Reports, name, [ending], { timeout: 30_000, ...options })
  const outcome = answer.catch(({ executed, remote }) => [executed, remote?.code])
  await (await net.node()).provide(Reports, { build: () => 'new', send: () => 'new' })
  await net.settled()
  void interrupt()
  return net.run(outcome)
}

it.each([
  ['build', 'throws', 'new'],
  ['build', 'returns', 'old'],
  ['build', 'throws a listed error', ['yes', 'NO_DATA']],
  ['send', 'throws', ['yes', 'POOL']],
] as const)('in a shutdown, a call to %s whose handler %s ends with %j', async (name, ending, expected) => {
  await provideOld()
  expect(await callDuring(() => old.shutdown(), name, ending)).toEqual(expected)
})

it('an idempotent call fails over when only its service stops, and drops the metadata of the first attempt', async () => {
  const registration = await provideOld()
  const metadata: unknown[] = []
  const onReplyMetadata = (entries: unknown): unknown => metadata.push(entries)
  expect(await callDuring(() => registration.stop(), 'build', 'throws', { onReplyMetadata })).toBe('new')
  expect(metadata).toEqual([])
})

it('an idempotent call fails over if the stop hook of another service closes a shared database', async () => {
  await old.provide('database', {}, { stop })
  await provideOld({})
  expect(await callDuring(() => old.shutdown(), 'build', 'throws')).toBe('new')
})

it('an error is final while its service is running, even if another service has stopped', async () => {
  const other = await old.provide('database', {}, { stop })
  await provideOld({})
  expect(await callDuring(() => other.stop(), 'build', 'throws')).toEqual(['yes', 'POOL'])
})

it('an error is final during a drain, before any stop hook has begun', async () => {
  await provideOld()
  const interrupt = (): unknown => [old.shutdown(), net.sleep(1_000).then(closeDatabase)]
  expect(await callDuring(interrupt, 'build', 'throws')).toEqual(['yes', 'POOL'])
})

it("without another instance, the caller gets the handler's error with executed: 'maybe'", async () => {
  await provideOld()
  const failure = web
    .stub(Reports)
    .build('throws')
    .catch((error) => error)
  await net.advance(100)
  await net.run(old.shutdown())
  expect(await failure).toMatchObject({ code: 'REMOTE', executed: 'maybe', remote: { code: 'POOL' } })
})
