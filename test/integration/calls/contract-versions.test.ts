/** Two versions of a contract run side by side, as during a deployment. Each call reaches a compatible instance. */
import { afterEach, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, isRpcError, method, type ShoalNode, stream } from '../../../src/index.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const Old = defineService(
  'reports',
  { version: '1.0.0' },
  {
    rows: method({ input: z.strictObject({ month: z.string() }), output: z.string(), idempotent: true }),
    each: stream({ input: z.strictObject({ month: z.string() }), output: z.string() }),
    note: method({ input: z.strictObject({ month: z.string() }) }),
    dropped: method({ output: z.string() }),
  },
)
const Next = defineService(
  'reports',
  { version: '2.0.0' },
  {
    rows: method({ input: z.object({ month: z.string(), currency: z.string() }), output: z.string() }),
    each: stream({ input: z.object({ month: z.string(), currency: z.string() }), output: z.string() }),
    note: method({ input: z.object({ month: z.string(), currency: z.string() }) }),
  },
)

const nodes = new TestNodes()
afterEach(() => nodes.close())

async function bothVersions(): Promise<{ readonly web: ShoalNode; readonly noted: string[] }> {
  const [old, next, web] = await nodes.startAll('old', 'next', 'web')
  const noted: string[] = []
  await old.provide(Old, {
    rows: () => 'old',
    async *each() {
      yield 'old'
    },
    note: () => {
      noted.push('old')
    },
    dropped: () => 'old',
  })
  await next.provide(Next, {
    rows: () => 'next',
    async *each() {
      yield 'next'
    },
    note: () => {
      noted.push('next')
    },
  })
  await web.waitForServices(['reports'], { min: 2 })
  return { web, noted }
}

const CALLS = 12
const before = { month: '2026-12' }
const after = { month: '2026-12', currency: 'EUR' }

it('calls with either version of a contract reach an instance that accepts their arguments', async () => {
  const { web } = await bothVersions()
  for (let i = 0; i < CALLS; i++) {
    expect(await web.stub(Old).rows(before)).toBe('old')
    expect(await web.stub(Next).rows(after)).toBe('next')
    expect(await web.callCb(Old, 'rows', [before], { hedge: 50 })).toBe('old')
    for await (const item of web.streamCb(Old, 'each', [before])) expect(item).toBe('old')
    expect(await web.stub(Old).dropped()).toBe('old')
  }
})

it('one-way calls also reach an instance that accepts their arguments', async () => {
  const { web, noted } = await bothVersions()
  for (let i = 0; i < CALLS; i++) await web.callCb(Old, 'note', [before], { oneWay: true })
  await until('all are noted', () => noted.length >= CALLS)
  expect(noted).toEqual(Array.from({ length: CALLS }, () => 'old'))
})

it('arguments that no version accepts are sent to only one instance of each version', async () => {
  const { web } = await bothVersions()
  const error = await rejection(web.callCb('reports', 'rows', [{ month: 12 }]))
  expect(isRpcError(error, 'INVALID_ARGUMENT') && error.executed).toBe('no')
  expect(isRpcError(error) && error.attempts.map(({ node }) => node).sort()).toEqual(['next', 'old'])
})
