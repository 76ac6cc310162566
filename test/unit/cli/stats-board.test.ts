/** Tests how `top` and `ui` subscribe to the stats of a large cluster. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { RpcError } from '../../../src/base/errors.ts'
import { StatsBoard } from '../../../src/cli/stats-board.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { memberNamed } from '../../support/cli/cli-fixtures.ts'

const never = (): Promise<never> => new Promise(() => {})

/** Opens a board on 250 nodes. `callCb` answers the first request to a node, and `next` reads its stream. */
async function openBoard(callCb: () => Promise<unknown>, next: () => Promise<never> = never) {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const members = Array.from({ length: 250 }, (_, n) => memberNamed(`web-${n}`, 'alive', {}))
  const streamCb = vi.fn(() => ({ [Symbol.asyncIterator]: () => ({ next }) }))
  const client = {
    members,
    live: members,
    rpc: async () => ({ calls: { callCb, streamCb } }),
  } as unknown as ClusterClient
  const board = await StatsBoard.open(client, new AbortController().signal)
  await vi.advanceTimersByTimeAsync(0)
  return { board, streamCb, members }
}

it('asks all nodes without delay if they answer', async () => {
  const { streamCb } = await openBoard(async () => [])
  expect(streamCb).toHaveBeenCalledTimes(250)
})

it('asks 100 unresponsive nodes a second, and counts their silence from when they were asked', async () => {
  const { board, streamCb } = await openBoard(never)
  const progress: number[][] = []
  for (let second = 0; second <= 6; second++) {
    const silent = board.rows().filter(({ missing }) => missing === 'SILENT')
    progress.push([streamCb.mock.calls.length, silent.length])
    await vi.advanceTimersByTimeAsync(1_000)
  }
  expect(progress.map(([asked]) => asked)).toEqual([100, 200, 250, 250, 250, 250, 250])
  expect(progress.map(([, silent]) => silent)).toEqual([0, 0, 0, 0, 100, 200, 250])
})

it('marks a node as skipped, not as lost, if the system has no descriptor for its connection', async () => {
  const error = new RpcError('UNREACHABLE', 'no connection to web: connect EMFILE 10.0.0.1:1', { executed: 'no' })
  const { board } = await openBoard(never, () => Promise.reject(error))
  expect(new Set(board.rows().map(({ missing }) => missing))).toEqual(new Set(['SKIPPED']))
})

it('asks a node again at once when it has come back, and no longer marks it as lost', async () => {
  let next = (): Promise<never> => Promise.reject(new Error('closed'))
  const { board, streamCb, members } = await openBoard(
    async () => [],
    () => next(),
  )
  next = never
  expect(board.rows()[0]?.missing).toBe('UNREACHABLE')
  members[0] = { ...memberNamed('web-0'), incarnation: 2 }
  expect(board.rows().map(({ missing }) => missing)).toEqual([undefined, ...Array(249).fill('UNREACHABLE')])
  expect(streamCb).toHaveBeenCalledTimes(251)
})
