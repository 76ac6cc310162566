/** Runs rows of the transfer table on nodes with real sockets, and compares the checksum of what arrives. */
import { createHash } from 'node:crypto'
import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { defineService, isRpcError, method, type ShoalNode, stream } from '../../../src/index.ts'
import { TestNodes } from '../nodes/test-nodes.ts'
import { until } from '../until.ts'
import { type Content, generate, type Items, letSourceRun, type SourceContext, writeContent } from './sources.ts'
import { describeRow, mayFail, mayOverflow, type Row, SCENARIOS } from './transfer-table.ts'

interface Transfer extends Row, SourceContext {
  readonly id: number
  attempts: number
  hasObserverSeenAll?: (() => boolean) | undefined
}

interface Receipt {
  readonly size: number
  readonly checksum: string
}

const CONCURRENT_TRANSFERS = 8
/** This limit only guards against hanging. */
const TIMEOUT_MS = 60_000
/** Many handlers fail on purpose. */
const SILENT_LOGGER = { debug() {}, info() {}, warn() {}, error() {} }

/** The first argument of each method is the ID of the transfer. */
const Files = defineService(
  'files',
  { version: '1.0.0' },
  {
    upload: method<[number, Items], Receipt>(),
    relayUpload: method<[number, Items], Receipt>(),
    download: stream<[number], Uint8Array | string>(),
    relayDownload: stream<[number], Uint8Array | string>(),
    generate: stream<[number], Uint8Array>(),
  },
)

/** Defines one test for each scenario. A failing test lists all of its wrong rows. */
export function testTransfers(rows: readonly Row[], spawnEcho: SourceContext['spawnEcho']): void {
  const nodes = new TestNodes()
  const transfers = new Map<number, Transfer>()
  let folder: string
  let contents: Record<Row['size'], Content>
  let caller: ShoalNode

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'shoal-streams-'))
    // The large content exceeds the 1 MiB that shoal buffers for a late reader.
    contents = {
      small: writeContent(join(folder, 'small'), 8, 10),
      large: writeContent(join(folder, 'large'), 30, 50_000),
    }
    caller = await startCluster(nodes, (id) => transfers.get(id) ?? expect.unreachable(`transfer ${id} has ended`))
  })

  afterAll(async () => {
    await nodes.close()
    await rm(folder, { recursive: true, force: true, maxRetries: 3 })
  })

  async function run(row: Row): Promise<string | undefined> {
    const id = rows.indexOf(row)
    const transfer: Transfer = {
      ...row,
      id,
      attempts: 0,
      content: contents[row.size],
      fails: row.scenario.outcome === 'fails',
      cleanups: [],
      spawnEcho,
      download: () => filesOn(caller, 'store').generate(id),
    }
    transfers.set(id, transfer)
    const problem = await send(caller, transfer).then(
      (receipt) => problemOfSuccess(transfer, receipt),
      (error) => problemOfFailure(transfer, error),
    )
    transfers.delete(id)
    for (const cleanup of transfer.cleanups) cleanup()
    return problem
  }

  for (const scenario of SCENARIOS) {
    it(`a stream ${scenario.outcome} if ${scenario.name}`, async () => {
      const queue = rows.filter((row) => row.scenario === scenario).values()
      const problems: string[] = []
      const work = async (): Promise<void> => {
        for (const row of queue) {
          const problem = await run(row)
          if (problem !== undefined) problems.push(`${describeRow(row)}: ${problem}`)
        }
      }
      await Promise.all(Array.from({ length: CONCURRENT_TRANSFERS }, work))
      expect(problems).toEqual([])
    })
  }
}

async function problemOfSuccess(transfer: Transfer, { size, checksum }: Receipt): Promise<string | undefined> {
  const { content, hasObserverSeenAll = () => true } = transfer
  if (checksum !== content.checksum)
    return `succeeded with a wrong checksum and ${size} of ${content.bytes.length} bytes`
  return until('the observer sees the whole content', hasObserverSeenAll, { within: TIMEOUT_MS }).then(
    () => undefined,
    String,
  )
}

function problemOfFailure(transfer: Transfer, error: unknown): string | undefined {
  if (mayOverflow(transfer) && String(error).includes('convert it with Readable.from()')) return undefined
  const isExpected = mayFail(transfer) && isRpcError(error) && error.code !== 'DEADLINE_EXCEEDED'
  const isRetriedByCaller = transfer.scenario.retriedBy === 'application' && transfer.route !== 'relayed'
  const lacksRemedy = isRetriedByCaller && !String(error).includes('create a new stream for each call')
  return isExpected && !lacksRemedy ? undefined : `failed with ${error}`
}

/** Starts four nodes that all provide the service, and returns the node that makes the calls. */
async function startCluster(nodes: TestNodes, transferOf: (id: number) => Transfer): Promise<ShoalNode> {
  const start = async (name: string): Promise<ShoalNode> => {
    const node = await nodes.start(name, { loadShedding: false, logger: SILENT_LOGGER })
    await node.provide(Files, {
      upload: (id, items) => failFirstAttempt(transferOf(id), items) ?? receive(transferOf(id), items),
      relayUpload: (id, items) => upload(node, transferOf(id), items),
      // The types allow no promise here, but an async generator would hide the source from shoal.
      download: (id) => (failFirstAttempt(transferOf(id)) ?? returnSource(transferOf(id))) as unknown as Items,
      relayDownload: (id) => storeOf(node, transferOf(id)).download(id),
      generate: (id) => generate(transferOf(id)),
    })
    return node
  }
  const all = [await start('caller'), await start('relay'), await start('store'), await start('spare')] as const
  for (const node of all) await node.waitForServices([Files], { min: all.length, timeout: TIMEOUT_MS })
  return all[0]
}

function filesOn(from: ShoalNode, ...nodes: string[]) {
  return from.stub(Files, { nodes, retries: 0, timeout: TIMEOUT_MS })
}

function storeOf(from: ShoalNode, { location, scenario }: Transfer) {
  const store = location === 'local' ? 'caller' : 'store'
  return scenario.retriedBy === 'shoal' ? filesOn(from, 'spare', store) : filesOn(from, store)
}

async function send(caller: ShoalNode, transfer: Transfer): Promise<Receipt> {
  const { id, direction, route, location } = transfer
  const relay = filesOn(caller, location === 'local' ? 'caller' : 'relay')
  if (direction === 'download')
    return receive(transfer, route === 'relayed' ? relay.relayDownload(id) : storeOf(caller, transfer).download(id))
  const items = await openSource(transfer)
  return route === 'relayed' ? relay.relayUpload(id, items) : upload(caller, transfer, items)
}

/** The caller must pass the stream to shoal before the next I/O event, because an observer makes the stream flow. */
async function openSource(transfer: Transfer): Promise<Items> {
  return observe(transfer, await transfer.source.open(transfer))
}

function returnSource(transfer: Transfer): Items | Promise<Items> {
  if (transfer.returned === 'after an await') return openSource(transfer)
  const items = observe(transfer, transfer.source.open(transfer) as Items)
  return transfer.returned === 'at once' ? items : Promise.resolve(items)
}

function observe(transfer: Transfer, items: Items): Items {
  transfer.hasObserverSeenAll = transfer.observer.attach?.(items, transfer.content)
  return items
}

/** Makes the call to the store. On a relayed route, it is therefore the relay that retries. */
async function upload(from: ShoalNode, transfer: Transfer, items: Items): Promise<Receipt> {
  const store = storeOf(from, transfer)
  try {
    return await store.upload(transfer.id, items)
  } catch (error) {
    if (transfer.scenario.retriedBy !== 'application') throw error
    await letSourceRun(transfer)
    return store.upload(transfer.id, items)
  }
}

function failFirstAttempt(transfer: Transfer, items?: Items): Promise<never> | undefined {
  transfer.attempts++
  return transfer.attempts === 1 ? transfer.scenario.firstAttempt?.(items) : undefined
}

async function receive(transfer: Transfer, items: Items): Promise<Receipt> {
  const isLate = transfer.reader === 'late'
  const hash = createHash('sha1')
  let size = 0
  if (isLate && transfer.direction === 'upload') await letSourceRun(transfer)
  for await (const item of items) {
    // A download starts with its first read, so its reader can only fall behind after that read.
    if (isLate && transfer.direction === 'download' && size === 0) await letSourceRun(transfer)
    const chunk = typeof item === 'string' ? `${item}\n` : item
    hash.update(chunk)
    size += chunk.length
  }
  return { size, checksum: hash.digest('hex') }
}
