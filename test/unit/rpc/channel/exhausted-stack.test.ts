import { expect, it, vi } from 'vitest'
import { AbortWatch } from '../../../../src/base/abort-watch.ts'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { Deadlines, type Expiring } from '../../../../src/base/deadlines.ts'
import { FairShareScheduler } from '../../../../src/rpc/channel/fair-share.ts'
import { Flusher } from '../../../../src/rpc/channel/flusher.ts'
import { SweepTimer } from '../../../../src/rpc/channel/sweep-timer.ts'

const exhausted = (): never => {
  throw new RangeError('Maximum call stack size exceeded')
}
const timer = { ref: () => {}, unref: () => {} }

it('the sweep timer is set by the next start after a stack overflow', () => {
  const setInterval = vi.fn<Clock['setInterval']>(() => timer).mockImplementationOnce(exhausted)
  const clock: Clock = { ...systemClock, setInterval }
  const sweeper = new SweepTimer({ clock, sweep: () => undefined })
  expect(() => sweeper.start()).toThrow(RangeError)
  sweeper.start()
  sweeper.start()
  expect(setInterval).toHaveBeenCalledTimes(2)
})

it('a deadline whose timer hit a stack overflow expires with the timer of the next deadline', async () => {
  const setTimeout = vi.fn<Clock['setTimeout']>(() => timer).mockImplementationOnce(exhausted)
  const deadlines = new Deadlines(() => 0, { ...systemClock, setTimeout })
  const expired: number[] = []
  const item = (deadlineAt: number): Expiring => ({ deadlineAt, expire: () => expired.push(deadlineAt) })
  expect(() => deadlines.add(item(0))).toThrow(RangeError)
  deadlines.add(item(10))
  setTimeout.mock.calls[1]?.[0]()
  await new Promise((resolve) => setImmediate(resolve)) // the sockets are read first
  expect(expired).toEqual([0])
})

it('an abort listener that hit a stack overflow is added for the next call', () => {
  const controller = new AbortController()
  const aborted: string[] = []
  const watch = new AbortWatch<string>((call) => aborted.push(call))
  vi.spyOn(controller.signal, 'addEventListener').mockImplementationOnce(exhausted)
  expect(() => watch.add(controller.signal, 'first')).toThrow(RangeError)
  watch.add(controller.signal, 'second')
  controller.abort()
  expect(aborted).toEqual(['second'])
})

it('a stack overflow while scheduling a turn does not block later tasks', () => {
  const turns: (() => void)[] = []
  const setImmediate = vi.fn<Clock['setImmediate']>((turn) => {
    turns.push(turn)
    return () => {}
  })
  setImmediate.mockImplementationOnce(exhausted)
  const share = new FairShareScheduler({ monotonicMs: () => 0, setImmediate }, new Flusher()).open()
  const done: string[] = []
  expect(() => share.later(() => done.push('first'))).toThrow(RangeError)
  share.later(() => done.push('second'))
  for (const turn of turns) turn()
  expect(done).toEqual(['second'])
})
