/** `cronCoordinator` with background tasks of the real node-cron, which run in child processes. */
import { fileURLToPath } from 'node:url'
import cron from 'node-cron'
import { afterEach, expect, it, vi } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { cronCoordinator, runOnce } from '../../../src/once/index.ts'
import { parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'
import { until } from '../../support/until.ts'

const TASK_FILE = fileURLToPath(new URL('../../support/add-ons/cron-background-task.mjs', import.meta.url))
const OUTCOME_BY_ENDING = { returns: 'succeeded', throws: 'failed', SIGKILL: 'failed', SIGTERM: 'lost' }
const logger = { info() {}, warn() {}, error() {}, debug() {} }

afterEach(() => {
  vi.unstubAllEnvs()
  for (const task of cron.getTasks().values()) (task as { forkProcess?: { kill(): void } }).forkProcess?.kill()
  // Later files can share this process, and `destroy()` of a task would wait for an answer from its dead child process.
  cron.getTasks().clear()
})

it('records the outcome of a background task, even if its child process is killed', async () => {
  await using node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
  node.on('fault', () => {})
  const runCoordinator = cronCoordinator(node, { tasks: cron.getTasks })
  await runOnce(node, 'discovery', () => {})
  for (const name of Object.keys(OUTCOME_BY_ENDING)) {
    vi.stubEnv('TASK_ENDING', name)
    const options = { name, distributed: true, noOverlap: true, runCoordinator, logger, startTimeout: 60_000 }
    await cron.createTask('* * * * * *', TASK_FILE, options).start()
  }
  for (const [job, outcome] of Object.entries(OUTCOME_BY_ENDING)) {
    const labels = { shoal_job: job, shoal_outcome: outcome }
    const count = (): number => sampleValue(parseMetrics(node.metrics()), 'shoal_once_runs_total', labels) ?? 0
    await until(`the task '${job}' has ${outcome}`, () => count() > 0)
  }
  const lastSuccess = parseMetrics(node.metrics()).get('shoal_once_last_success_seconds') ?? []
  expect(lastSuccess.map(({ labels }) => labels['shoal_job'])).toEqual(['_OTHER', 'returns'])
})
