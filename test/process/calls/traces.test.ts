/** Tests one trace through four processes, the second of which has no tracing SDK. */

import { afterAll, beforeAll, expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { TracedRequests } from '../../support/observability/traced-program.ts'

const owner = new ProcessOwner()
let file: string
beforeAll(async () => {
  file = await owner.bundle('test/support/observability/traced-program.ts')
})
afterAll(() => owner.stop())

it('a trace and its baggage pass through a process without an SDK', async () => {
  const processes = ['sdk', 'api', 'sdk', 'sdk'].map((mode) => owner.fork<TracedRequests>(file, { args: [mode] }))
  const seeds: string[] = []
  for (const [at, each] of processes.entries()) {
    const next = at === 3 ? {} : { next: `s${at + 1}` }
    seeds.push(await each.request('start', { name: `s${at}`, seeds: seeds.slice(0, 1), ...next }))
  }
  expect(await processes[0]?.request('call', 's1')).toBe('Ada')
  const spans = (await Promise.all(processes.map((each) => each.request('spans')))).flat()
  const nameOf = (id: string | undefined): string | undefined => spans.find(({ spanId }) => spanId === id)?.name
  expect(spans.map(({ name, parentId }) => `${nameOf(parentId)} > ${name}`)).toEqual([
    'undefined > s1/run',
    's2/run > s3/run',
    's1/run > s2/run',
    's3/run > s3/run',
  ])
  expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(1)
})
