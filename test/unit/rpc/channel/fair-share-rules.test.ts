import { describe, expect, it } from 'vitest'
import { DeferredInput, UNLIMITED_SHARE } from '../../../../src/rpc/channel/fair-share.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'
import { ReceiveSlabs } from '../../../../src/rpc/wire/slabs.ts'
import { ManualEventLoop } from '../../../support/rpc/manual-event-loop.ts'

function openConnection() {
  const loop = new ManualEventLoop()
  const share = loop.scheduler.open()
  const work = (ms: number, handlers = 1, hasPromises = false): void => {
    loop.scheduler.begin(loop.now)
    for (let i = 0; i < handlers; i++) share.recordHandler()
    loop.now += ms
    loop.scheduler.end(hasPromises)
  }
  return { loop, share, work }
}

describe('the event loop', () => {
  it('is behind after 10 ms of handlers without a break of over 1 ms', () => {
    const isBehind = (ms: number, breakMs: number) => {
      const { loop, share, work } = openConnection()
      work(5)
      loop.now += breakMs
      work(ms - 5)
      return share.isBehind()
    }
    expect([isBehind(10, 1), isBehind(9, 1), isBehind(10, 2)]).toEqual([true, false, false])
  })

  it('is behind only while handlers take at least 0.1 ms each', () => {
    const { share, work } = openConnection()
    const isBehindAfter = (handlers: number) => {
      work(10, handlers)
      return share.isBehind()
    }
    expect([0, 101, 100, 0, 101].map(isBehindAfter)).toEqual([false, false, true, true, false])
  })

  it('is not watched while its handlers are quick', () => {
    const { loop, work } = openConnection()
    work(10, 101)
    expect(loop.isIdle).toBe(true)
  })

  it('reports its longest block until a turn finds no work', async () => {
    const { loop, share, work } = openConnection()
    for (const ms of [50, 20]) work(ms)
    expect(share.blockedMs()).toBe(50)
    await loop.turn()
    expect([share.isBehind(), share.blockedMs()]).toEqual([false, 0])
    work(20)
    expect(share.blockedMs()).toBe(20)
  })

  it('counts the microtasks of handlers once', async () => {
    const { loop, share, work } = openConnection()
    work(0, 1, true)
    work(0, 1, true)
    loop.now += 6
    await loop.turn()
    expect(share.isBehind()).toBe(false)
    work(4)
    expect(share.blockedMs()).toBe(10)
  })

  it('counts the time between slices only while it is watched', () => {
    const { loop, share, work } = openConnection()
    loop.now = 100
    share.watchLoop()
    work(4, 0)
    loop.now += 6
    work(0, 0)
    expect(share.blockedMs()).toBe(10)
  })
})

describe('a time slice', () => {
  it('lasts 0.1 ms beside many waiting connections, but 1 ms while the event loop is behind', () => {
    const { loop, share, work } = openConnection()
    for (let i = 0; i < 100; i++) loop.scheduler.open().later(() => {})
    expect(loop.serve(share)).toBeCloseTo(0.1, 1)
    work(10)
    expect(loop.serve(share)).toBeCloseTo(1, 1)
  })

  it('begins by itself for work that no socket started, and ends with the turn', async () => {
    const { loop, share, work } = openConnection()
    work(2)
    expect(share.shouldYield()).toBe(false)
    loop.now += 1
    expect([share.shouldYield(), share.lastClockReading?.()]).toEqual([true, 3])
    await loop.turn()
    expect(share.shouldYield()).toBe(false)
  })
})

it('a turn runs at most 1,000 tasks if the clock does not advance', async () => {
  const { loop, share } = openConnection()
  let ran = 0
  for (let i = 0; i < 1_001; i++) share.later(() => ran++)
  await loop.turn()
  expect(ran).toBe(1_000)
  await loop.turn()
  expect(ran).toBe(1_001)
})

it('deferred work counts toward a block, and the idle time before the work does not', async () => {
  const { loop, share } = openConnection()
  share.later(() => {})
  await loop.runUntilIdle()
  loop.now = 100
  share.later(() => {
    share.recordHandler()
    loop.now += 10
  })
  await loop.turn()
  expect([share.blockedMs(), share.lastClockReading?.()]).toEqual([10, 100])
})

describe('deferred input', () => {
  function openInput(bytesMax: number, serve = () => {}) {
    const tasks: (() => void)[] = []
    const share = { ...UNLIMITED_SHARE, later: (task: () => void) => tasks.push(task) }
    const [slabs, budget] = [new ReceiveSlabs(), new ByteBudget(bytesMax)]
    return { tasks, slabs, budget, input: new DeferredInput({ slabs, budget, share, serve }) }
  }

  it('accumulates up to the limit on received bytes, and is then dropped', () => {
    const { input, budget } = openInput(3)
    input.add(Uint8Array.of(71, 72), 10)
    input.add(Uint8Array.of(73), 20)
    expect([[...input.bytes], input.receivedAt, budget.taken]).toEqual([[71, 72, 73], 20, 3])
    expect([input.add(Uint8Array.of(74), 30), input.isEmpty, budget.taken]).toEqual([false, true, 0])
  })

  it('releases its buffer once, when all bytes have been processed', () => {
    const { input, slabs, budget } = openInput(1_000_000)
    input.add(slabs.take(), 0)
    const { buffer, length } = input.bytes
    input.skip(length)
    expect(slabs.take().buffer).toBe(buffer)
    input.clear()
    expect(budget.taken).toBe(0)
  })

  it('waits for one turn at a time, and is not served if no input is left', () => {
    let served = 0
    const { input, tasks } = openInput(1, () => void served++)
    input.serveLater()
    input.serveLater()
    for (const task of tasks) task()
    expect([tasks.length, served]).toEqual([1, 0])
  })
})
