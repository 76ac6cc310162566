import { expect, it } from 'vitest'
import { NEVER, Timers } from '../../../../src/membership/core/timers.ts'

it('timers that are due together fire once, in the order of their kinds and not of their deadlines', () => {
  const timers = new Timers()
  const fired: string[] = []
  timers.create('suspicion', 10, () => fired.push('suspicion'))
  timers.create('probeTimeout', 20, () => fired.push('probe'))
  timers.handleTimeout(20)
  timers.handleTimeout(30)
  expect(fired).toEqual(['probe', 'suspicion'])
  expect(timers.nextDeadline()).toBe(NEVER)
})

it('a stall postpones only the timers that wait for a reply', () => {
  const timers = new Timers()
  const timeout = timers.create('probeTimeout', 10, () => {})
  const interval = timers.create('probeInterval', 20, () => {})
  timers.handleStall(100)
  expect([timeout.at, interval.at, timers.nextDeadline()]).toEqual([110, 20, 20])
})

it('after a leave, a suspicion does not time out but a user ping does', () => {
  const timers = new Timers()
  const fired: string[] = []
  timers.create('suspicion', 10, () => fired.push('suspicion'))
  timers.create('userPing', 20, () => fired.push('ping'))
  timers.hasLeft = true
  expect(timers.nextDeadline()).toBe(20)
  timers.handleTimeout(20)
  expect(fired).toEqual(['ping'])
})
