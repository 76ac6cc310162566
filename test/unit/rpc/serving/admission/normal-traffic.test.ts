/** The backlog of a method's normal calls, which tells the limit for low-priority calls whether they are delayed. */
import { describe, expect, it } from 'vitest'
import { Backlog } from '../../../../../src/rpc/serving/admission/normal-traffic.ts'

const NO_BATCH = Number.NEGATIVE_INFINITY

/** Returns a backlog whose eight calls have run from 0 to 50 ms, so that its usual peak is 400 ms. */
function learnedBacklog(): Backlog {
  const backlog = new Backlog()
  for (let count = 0; count < 8; count++) backlog.add(0)
  backlog.sample(50, NO_BATCH)
  for (let count = 0; count < 8; count++) backlog.remove(0, 50)
  return backlog
}

describe('the backlog of a method', () => {
  it('is unusual during a batch once it exceeds 1.75 times its usual peak plus 100 ms', () => {
    const backlog = learnedBacklog()
    backlog.add(2_000)
    backlog.add(2_000)
    expect([backlog.sample(2_400, 2_000), backlog.sample(2_401, 2_000)]).toEqual(['usual', 'unusual'])
  })

  it('stays usual if many calls have only just started', () => {
    const backlog = learnedBacklog()
    for (let count = 0; count < 100; count++) backlog.add(2_000)
    expect(backlog.sample(2_001, 2_000)).toBe('usual')
  })

  it('learns a higher peak only 10 s after a batch', () => {
    const backlog = learnedBacklog()
    backlog.add(2_000)
    expect(backlog.sample(11_999, 2_000)).toBe('unusual')
    expect(backlog.sample(12_000, 2_000)).toBe('usual')
    expect(backlog.sample(13_000, 13_000)).toBe('usual')
  })

  it('forgets a peak after some minutes', () => {
    const backlog = learnedBacklog()
    backlog.sample(300_000, NO_BATCH)
    backlog.add(300_000)
    expect(backlog.sample(300_200, 300_000)).toBe('unusual')
  })

  it('learns the peak of a method that is first called during a batch', () => {
    const backlog = new Backlog()
    backlog.add(0)
    expect(backlog.sample(3_000, 0)).toBe('usual')
    backlog.remove(0, 3_000)
    backlog.add(20_000)
    expect(backlog.sample(23_000, 20_000)).toBe('usual')
    expect(backlog.sample(26_000, 20_000)).toBe('unusual')
  })

  it.each([
    { started: 'before', startedAt: 50, expected: 'usual' },
    { started: 'during', startedAt: 1_100, expected: 'unusual' },
  ])('is $expected with four slow calls if one such call started $started the batch', ({ startedAt, expected }) => {
    const backlog = learnedBacklog()
    backlog.add(startedAt)
    backlog.sample(startedAt + 2_000, 1_000)
    backlog.remove(startedAt, startedAt + 2_000)
    for (let count = 0; count < 4; count++) backlog.add(4_000)
    expect(backlog.sample(6_000, 6_000)).toBe(expected)
    expect(backlog.sample(8_000, 8_000)).toBe('unusual')
  })

  it('allows for overlapping slow calls only in the first 10 s of a batch', () => {
    const backlog = learnedBacklog()
    backlog.add(50)
    backlog.sample(2_050, NO_BATCH)
    backlog.remove(50, 2_050)
    for (let count = 0; count < 4; count++) backlog.add(10_000)
    expect([backlog.sample(12_000, 12_000), backlog.sample(12_050, 12_050)]).toEqual(['usual', 'unusual'])
  })
})
