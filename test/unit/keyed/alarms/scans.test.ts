/** When a scan ends, while rows keep becoming due behind its cursor. */
import { expect, it } from 'vitest'
import type { DueRow } from '../../../../src/keyed/stores/store.ts'
import { KeyedStoreScene } from '../../../support/add-ons/keyed-store-scene.ts'

/** Returns the number of polls of each finished scan. Behind `oldPolls` polls of old rows, new rows never run out. */
async function pollsOfScans(oldPolls: number): Promise<number[]> {
  const scene = new KeyedStoreScene()
  const pagesOfScans: number[] = []
  function due(now: number, limit: number, after: unknown): DueRow[] {
    const pages = after === undefined ? 1 : (pagesOfScans.pop() ?? 0) + 1
    pagesOfScans.push(pages)
    return Array(limit).fill({ key: 'k', dueAt: pages <= 10 * oldPolls ? 0 : now, alarms: '{}' })
  }
  await scene.startServer({ store: { ...scene.store, due }, alarms: { mail() {} } })
  await scene.net.until(() => pagesOfScans.length > 2, { timeout: 30_000 })
  return pagesOfScans.slice(0, 2).map((pages) => pages / 10)
}

it.each([
  [1, 3],
  [3, 7],
])('a scan that has spent %i polls on older rows starts again at the oldest row after %i polls', async (old, all) => {
  expect(await pollsOfScans(old)).toEqual([all, all])
})
