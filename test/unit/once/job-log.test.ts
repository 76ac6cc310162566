/** The job log of `shoal/once`, its metrics, and the way in which `shoal runs` merges the logs of several nodes. */
import { describe, expect, it } from 'vitest'
import { mergeJobs } from '../../../src/cli/commands/runs.ts'
import { runOnce } from '../../../src/once/index.ts'
import { JobLog, WORKER_HEALTHY_MS } from '../../../src/once/job-log.ts'
import type { Lease } from '../../../src/once/lease.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'

const NOW = 1_800_000_000_000
const YEAR_MS = 365 * 86_400_000

function createLog() {
  const time = { elapsed: 0, error: 0 }
  const wallTime = (): number => NOW + time.elapsed + time.error
  const log = new JobLog({ now: () => time.elapsed, wallTime, sleep: async () => true })
  return { log, time, status: () => log.all()[0] }
}

function lease(run: number, at: number, fields: Partial<Lease> = {}): Lease {
  const owner = { id: `report:${run}`, node: 'a', boot: '1', run, again: false }
  return { ...owner, phase: 'ended', outcome: 'succeeded', step: 9, keepMs: 1_000, at, ...fields }
}

function runningLease(run: number, at: number, fields: Partial<Lease> = {}): Lease {
  const { outcome: _, ...rest } = lease(run, at, { phase: 'runs', step: 1, ...fields })
  return rest
}

it('the metrics of a job that throws every time show failures and no success, and count each run once', async () => {
  await using net = createTestNetwork()
  const nodes = await Promise.all(['a', 'b', 'c'].map((name) => net.node({ name })))
  const everywhere = (id: string, work: () => unknown): Promise<unknown> =>
    net.run(Promise.allSettled(nodes.map((node) => runOnce(node, id, work))))
  const values = (name: string, labels = {}): (number | undefined)[] =>
    nodes.map((node) => sampleValue(parseMetrics(node.metrics()), name, { shoal_job: 'report', ...labels }))
  const total = (outcome: string): number | undefined =>
    values('shoal_once_runs_total', { shoal_outcome: outcome }).reduce((sum = 0, count = 0) => sum + count)

  for (const day of [1, 2]) await everywhere(`report:${day}`, () => Promise.reject(new Error('no database')))
  expect(values('shoal_once_last_success_seconds')).toEqual([undefined, undefined, undefined])
  expect(values('shoal_once_last_failure_seconds')).toEqual(values('shoal_once_last_run_seconds'))
  expect([total('failed'), total('succeeded')]).toEqual([2, 0])

  await net.advance(1_000)
  await everywhere('report:3', () => {})
  expect(values('shoal_once_last_success_seconds')).toEqual(values('shoal_once_last_run_seconds'))
  expect([total('failed'), total('succeeded')]).toEqual([2, 1])
})

describe('JobLog', () => {
  it('is not pinned by a run on a node whose clock is ahead, nor by later copies of its lease', () => {
    const { log, time, status } = createLog()
    const ahead = lease(1, NOW + YEAR_MS)
    log.record(ahead)
    time.elapsed = 60_000
    log.record(lease(2, NOW + 60_000, { outcome: 'failed' }))
    time.elapsed = 120_000
    log.recordCopy(ahead)
    expect(status()).toMatchObject({ last: { id: 'report:2', outcome: 'failed' }, lastSuccessAt: NOW })
  })

  it('corrects its times when the clock of its own node is set back', () => {
    const { log, time, status } = createLog()
    time.error = YEAR_MS
    log.record(lease(1, NOW + YEAR_MS))
    Object.assign(time, { elapsed: 60_000, error: 0 })
    log.record(lease(2, NOW + 59_999, { outcome: 'failed' }))
    expect(status()).toMatchObject({ last: { id: 'report:2' }, lastSuccessAt: NOW })
  })

  it('ignores a renewal that arrives after the end of its run, and an older run', () => {
    const { log, status } = createLog()
    log.record(lease(2, NOW))
    log.record(runningLease(2, NOW))
    log.record(lease(1, NOW - 1_000, { outcome: 'failed' }))
    expect(status()).toMatchObject({ last: { id: 'report:2', isOver: true }, lastFailureAt: NOW - 1_000 })
  })

  it('counts a worker as successful once it has run for five minutes', () => {
    const { log, time, status } = createLog()
    const renewAfter = (ms: number): unknown => {
      time.elapsed = ms
      log.record(runningLease(1, NOW + ms, { id: 'keepOne outbox', step: ms }))
      return status()?.lastSuccessAt
    }
    expect([0, WORKER_HEALTHY_MS - 1, WORKER_HEALTHY_MS].map(renewAfter)).toEqual([null, null, NOW + WORKER_HEALTHY_MS])
  })
})

describe('shoal runs', () => {
  const last = { id: 'report:1', node: 'a', at: NOW, isOver: true }
  const incomplete = { job: 'report', last, missed: 1 }

  it('drops invalid answers, and fills in the fields that an answer lacks', () => {
    const outcomes = { succeeded: 0, failed: 0, aborted: 0, lost: 0 }
    expect(mergeJobs([incomplete, null, { job: 5 }], NOW)).toEqual([
      { ...incomplete, last: { ...last, outcome: null }, lastSuccessAt: null, lastFailureAt: null, outcomes },
    ])
  })

  it('prefers the answer that knows the outcome of a run, and adds up the counts', () => {
    const ofNewerNode = { ...incomplete, last: { ...last, outcome: 'failed' }, outcomes: { failed: 2, lost: 'x' } }
    expect(mergeJobs([incomplete, ofNewerNode, ofNewerNode], NOW)).toMatchObject([
      { last: { outcome: 'failed' }, missed: 3, outcomes: { failed: 4, lost: 0 } },
    ])
  })

  it('prefers plausible times to times in the future', () => {
    const at = NOW + YEAR_MS
    const ahead = { ...incomplete, last: { ...last, id: 'report:0', at }, lastSuccessAt: at }
    expect(mergeJobs([ahead, { ...incomplete, lastSuccessAt: NOW - 5 }], NOW)).toMatchObject([
      { last: { id: 'report:1' }, lastSuccessAt: NOW - 5 },
    ])
  })
})
