/**
 * Generates a pool of build runners behind an API from a seed, and asks the service map and `doctor` for the first
 * cause. The work of the pool either hangs, is slow, or stays open by design. The tools attach only afterwards.
 */
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { askDoctor, type FirstCause, firstCauseOf, watchMap } from './incident-tools.ts'

export const WORKLOADS = [
  'hung handlers',
  'hung streams',
  'hung group',
  'hung subscriber',
  'slow uploads',
  'long jobs',
  'long event jobs',
  'long polls',
  'endless feeds',
  'slow link',
] as const
type Workload = (typeof WORKLOADS)[number]

export interface PoolIncident {
  readonly fault: Workload
  readonly culprit: string | undefined
  readonly map: FirstCause | undefined
  readonly doctor: FirstCause | undefined
}

/** The name and the words by which both tools must describe the cause. The other workloads are healthy. */
const CAUSES: Partial<Record<Workload, readonly [string, RegExp]>> = {
  'hung handlers': ['builds', /stuck/],
  'hung streams': ['builds', /stuck/],
  'hung group': ['indexer', /stuck/],
  'hung subscriber': ['build.*', /stuck/],
  'slow uploads': ['builds', /own work takes/],
}

const ignore = (): void => {}
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore }
const TIMEOUT_MS = 600_000
const Api = defineService('api', { version: '1.0.0' }, { submit: method({ timeout: TIMEOUT_MS }), status: method() })

function buildsWith(maxInFlight: number) {
  return defineService(
    'builds',
    { version: '1.0.0' },
    {
      run: method({ maxInFlight, timeout: TIMEOUT_MS }),
      poll: method({ loadShedding: false, timeout: TIMEOUT_MS }),
      log: stream({ maxInFlight, timeout: TIMEOUT_MS }),
      save: method<[chunks: AsyncIterable<Uint8Array>], void>({ timeout: TIMEOUT_MS }),
      status: method(),
    },
  )
}

export async function simulatePool(seed: number): Promise<PoolIncident> {
  const fault = WORKLOADS[seed % WORKLOADS.length]!
  const random = seededRandom(seed)
  const between = (min: number, max: number): number => min + randomInt(random, max - min + 1)
  await using net = createTestNetwork({ seed })
  const nodes: ShoalNode[] = []
  const start = async (name: string): Promise<ShoalNode> => {
    const node = await net.node({ name, logger: SILENT })
    nodes.push(node)
    return node.on('fault', ignore)
  }
  const [maxInFlight, runners] = [between(2, 4), between(1, 2)]
  const Builds = buildsWith(maxInFlight)
  const jobMs = fault.startsWith('long') ? between(8_000, 30_000) : between(20, 200)
  const isEvent = fault === 'hung group' || fault === 'hung subscriber' || fault === 'long event jobs'
  const isUpload = fault === 'slow uploads' || fault === 'slow link'
  let [isInjected, isOver] = [false, false]
  const work = (): Promise<void> =>
    isInjected && fault.startsWith('hung') ? new Promise(ignore) : net.sleep(jobMs * (0.5 + random()))

  for (let runner = 1; runner <= runners; runner++) {
    const node = await start(`runner-${runner}`)
    await node.provide(Builds, {
      run: work,
      poll: work,
      status: ignore,
      async *log() {
        await work()
        do yield 'a line'
        while (fault === 'endless feeds' && !isOver && (await net.sleep(20_000).then(() => true)))
      },
      async save(chunks) {
        for await (const _ of chunks);
        await net.sleep(isInjected && fault === 'slow uploads' ? 2_000 : 10)
      },
    })
    const delivery = fault === 'hung subscriber' ? {} : { group: 'indexer', retries: 3 }
    if (isEvent) await node.subscribe('build.*', work, { ...delivery, maxInFlight, timeout: TIMEOUT_MS })
  }
  const [observer, web, api] = [await start('observer'), await start('web-1'), await start('api-1')]
  const builds = api.stub(Builds)
  async function* file(): AsyncGenerator<Uint8Array> {
    for (let left = 5; left > 0; left--) yield net.sleep(fault === 'slow link' ? 500 : 1).then(() => new Uint8Array(99))
  }
  const submit = async (): Promise<void> => {
    if (isEvent) await api.publish('build.requested', null)
    else if (isUpload) await builds.save(file())
    else if (fault === 'hung streams' || fault === 'endless feeds') for await (const _ of builds.log());
    else await builds[fault === 'long polls' ? 'poll' : 'run']()
  }
  await api.provide(Api, { submit, status: () => builds.status() })
  await net.settled()
  const repeat = async (meanMs: number, action: () => Promise<unknown>): Promise<void> => {
    for (; !isOver; await net.sleep(meanMs * (0.5 + random()))) action().catch(ignore)
  }
  // A healthy pool gets a batch that keeps its slots taken and its callers waiting, and sometimes further requests.
  const isBatch = fault.startsWith('long') || fault === 'endless feeds'
  if (isBatch) for (let left = 8 * runners * maxInFlight; left > 0; left--) web.stub(Api).submit().catch(ignore)
  if (!isBatch || random() < 0.5)
    void repeat(isBatch ? between(1_000, 4_000) : between(300, 600), () => web.stub(Api).submit())
  void repeat(700, () => web.stub(Api).status())
  // A pool can be stuck only after one of its runners has had three successes.
  await net.advance(fault.startsWith('hung') ? 5_000 : 2_000)
  isInjected = true
  await net.advance(isUpload ? 4_000 : between(12_000, isBatch ? 35_000 : 15_000))

  const map = firstCauseOf(await watchMap(net, observer, random() < 0.7 ? undefined : 12_000))
  const doctor = await askDoctor(net, observer, () => nodes, ['builds', 'indexer', 'api'])
  isOver = true
  return { fault, culprit: CAUSES[fault]?.[0], map, doctor }
}

/** Whether a tool names the cause first or, in a healthy run, reports no failure. A slow link must blame nobody. */
export function isRightForPool({ fault }: PoolIncident, first: FirstCause | undefined): boolean {
  const [culprit, words] = CAUSES[fault] ?? []
  if (words === undefined) return fault === 'slow link' ? first === undefined : first?.isFailing !== true
  if (first === undefined || first.isFailing !== fault.startsWith('hung')) return false
  const isNamed = fault === 'hung subscriber' ? first.text.includes(`'${culprit}'`) : first.name === culprit
  return isNamed && words.test(first.text) && !first.text.includes('shoal.events')
}
