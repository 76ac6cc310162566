/** The worker program for simulations. It runs the jobs that the benchmark sends, one at a time. */

import { serveRequests } from '../../harness/serve-requests.ts'
import { runMassEvent } from '../../harness/sim/mass-start.ts'
import { runPodEvent } from '../../harness/sim/pod-events.ts'
import { unreachable } from '../../src/base/errors.ts'
import type { Job, JobResult, SimRequests } from '../lib/job.ts'
import { runBalance } from '../scenarios/balance.ts'
import { runGrowth } from '../scenarios/growth.ts'

async function answer(job: Job): Promise<JobResult> {
  switch (job.kind) {
    case 'growth':
      return { kind: 'growth', metrics: runGrowth(job.run) }
    case 'mass-start':
      return { kind: 'mass-start', metrics: 'speed' in job.run ? runMassEvent(job.run) : runPodEvent(job.run) }
    case 'balance':
      return { kind: 'balance', metrics: await runBalance(job.run) }
    default:
      return unreachable(job)
  }
}

serveRequests({ run: answer } satisfies SimRequests)
