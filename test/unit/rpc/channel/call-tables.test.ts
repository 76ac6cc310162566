import { describe, expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { PendingCalls } from '../../../../src/rpc/channel/caller/sent-calls.ts'

interface Pending {
  id: number
  readonly deadlineAt: number
}

import { isLaterId } from '../../../../src/rpc/wire/frame.ts'

function call(deadlineAt = Number.POSITIVE_INFINITY): Pending {
  return { id: 0, deadlineAt }
}

describe('pending calls', () => {
  it('ignore a late reply to a call whose slot now holds another call', () => {
    const pending = new PendingCalls<Pending>(1_000)
    const old = call()
    pending.add(old)
    pending.take(old.id)
    for (let i = 0; i < 63; i++) {
      const passing = call()
      pending.add(passing)
      pending.take(passing.id)
    }
    const current = call()
    pending.add(current)
    expect(current.id % 64).toBe(old.id % 64)
    expect(pending.take(old.id)).toBeUndefined()
    expect(pending.take(current.id)).toBe(current)
  })

  it('wrap their IDs around at 2^32 and never use 0', () => {
    const pending = new PendingCalls<Pending>(1_000, 0xffff_fffe)
    const calls = Array.from({ length: 6 }, () => call())
    for (const each of calls) pending.add(each)
    expect(calls.map(({ id }) => id)).toEqual([0xffff_fffe, 0xffff_ffff, 1, 2, 3, 4])
    for (let i = 1; i < calls.length; i++) expect(isLaterId(calls[i]!.id, calls[i - 1]!.id)).toBe(true)
    expect(isLaterId(5, 5)).toBe(false)
  })

  it('behave like a Map under random operations', () => {
    const seed = Number(process.env['SEED'] ?? 20_261)
    const random = seededRandom(seed)
    const pending = new PendingCalls<Pending>(5_000)
    const model = new Map<number, Pending>()
    for (let step = 0; step < 12_000; step++) {
      const ids = [...model.keys()]
      if (random() < (step % 4_000 < 2_000 ? 0.6 : 0.4) && !pending.isFull()) {
        const added = call(randomInt(random, 60_000))
        pending.add(added)
        expect(model.has(added.id), `seed ${seed}`).toBe(false)
        model.set(added.id, added)
      } else if (random() < 0.02) {
        const expired = pending.sweep(step)
        expect(new Set(expired), `seed ${seed}`).toEqual(
          new Set([...model.values()].filter((c) => c.deadlineAt <= step)),
        )
        for (const each of expired) model.delete(each.id)
      } else {
        const id = ids[randomInt(random, ids.length)] ?? 77
        expect(pending.take(id), `seed ${seed}`).toBe(model.get(id))
        model.delete(id)
      }
      if (step % 1_000 === 0) expect(pending.size, `seed ${seed}`).toBe(model.size)
    }
  })
})
