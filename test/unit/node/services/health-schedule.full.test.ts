/** Programs depend on the timing of health checks, so this test compares that timing with a release. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.js'
import { HealthProbe } from '../../../../src/node/services/health-probe.js'
import { VirtualTime } from '../../../../src/testing/virtual-time.js'
import { bundleRelease, isInHistory } from '../../../support/package/released-versions.js'
import { longerForRelease, seeds } from '../../../support/suite-size.js'

const RELEASE = '1.3.0'

async function importReleasedProbe(): Promise<typeof HealthProbe> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-health-'))
  const exportProbe = (source: string): Promise<void> =>
    writeFile(join(source, 'index.ts'), "export * from './node/services/health-probe.js'")
  try {
    const bundle = await bundleRelease(RELEASE, ['src'], folder, exportProbe)
    return (await import(pathToFileURL(bundle).href)).HealthProbe
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Generates options, check results and restarts from the seed. Returns each check and verdict with its time. */
async function runSchedule(Probe: typeof HealthProbe, seed: number): Promise<string[]> {
  const random = seededRandom(seed)
  const pick = <T>(...values: T[]): T => values[randomInt(random, values.length)]!
  const time = new VirtualTime()
  const log: string[] = []
  const record = (text: string): void => void log.push(`${time.now()} ms: ${text}`)

  // Round values make timers coincide, so their order is compared too.
  const interval = pick(500, 1_000, 3_000, 10_000, 10_001, 30_000, 60_000)
  const timeout = pick(200, 1_000, 5_000, interval, 2 * interval)
  const durations = [0, 100, timeout, timeout + 500, timeout + 5_100, 2 * timeout + 6_000, 3 * interval]
  const passRate = pick(0, 0.3, 0.8)
  const hangRate = pick(0, 0.2, 0.8)
  const result = (): boolean => {
    if (random() < passRate) return true
    if (pick(true, false)) throw new Error('the database is down')
    return false
  }
  const check = ({ signal }: { readonly signal: AbortSignal }): unknown => {
    record('check')
    if (random() < hangRate) return new Promise(() => {})
    if (random() < 0.1) return result()
    return new Promise<void>((resolve, reject) => {
      time.clock.setTimeout(resolve, pick(...durations))
      if (random() < 0.2) signal.addEventListener('abort', () => reject(signal.reason))
    }).then(result)
  }

  const probe: HealthProbe = new Probe({
    service: 'stock',
    clock: time.clock,
    options: { check, interval, timeout, failures: pick(1, 3), successes: pick(1, 2, 3), delay: pick(0, 1_000, 7_000) },
    hasExplicitFailures: random() < 0.2,
    onChange: (health, reason) => record(`${health}, reason: ${reason}, unproven: ${probe.isUnproven}`),
  })
  for (let run = 0; run < 2; run++) {
    probe.start(pick(true, false))
    await time.advance(pick(1, 4, 10) * interval)
    probe.stop()
    await time.advance(pick(0, interval))
  }
  time.close()
  return log
}

it.skipIf(!isInHistory(RELEASE))(`health checks and verdicts have the same times as in ${RELEASE}`, async () => {
  const ReleasedProbe = await importReleasedProbe()
  for (const seed of seeds(longerForRelease(300, 5_000)))
    expect(await runSchedule(HealthProbe, seed), `seed ${seed}`).toEqual(await runSchedule(ReleasedProbe, seed))
})
