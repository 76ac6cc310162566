import { expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../src/base/random.ts'
import { ReceivedItems } from '../../src/rpc/streams/received-items.ts'
import { windowFor } from '../../src/rpc/streams/stream-window.ts'
import { ByteBudget } from '../../src/rpc/wire/memory.ts'
import { TEST_SEED } from '../support/suite-size.ts'

const seed = TEST_SEED

it(`a stream always makes progress and never has more credit than its window (SEED=${seed})`, async () => {
  const random = seededRandom(seed)
  const window = windowFor(0)
  for (const longest of [1, 100, 5_000, 65_541, 400_000]) {
    const credit = { items: window.items, bytes: window.bytes }
    const received = new ReceivedItems({
      window,
      isGranted: true,
      budget: new ByteBudget(Number.POSITIVE_INFINITY),
      grant: ({ items, bytes }) => {
        credit.items += items
        credit.bytes += bytes
      },
      onStopped: () => {},
    })
    let sent = 0
    const send = (bytes: number): void => {
      credit.items--
      credit.bytes -= bytes
      expect(received.push(sent++, bytes)).toBeUndefined()
    }
    for (let read = 0; read < 600; read++) {
      const burst = randomInt(random, 300)
      for (let i = 0; i < burst && credit.items > 0 && credit.bytes > 0; i++) send(1 + randomInt(random, longest))
      const next = received.next()
      if (sent === read) {
        expect(Math.min(credit.items, credit.bytes), 'of a sender whose reader waits').toBeGreaterThan(0)
        send(longest)
      }
      expect(await next).toEqual({ done: false, value: read })
      expect(credit.items).toBeLessThanOrEqual(window.items)
      expect(credit.bytes).toBeLessThanOrEqual(window.bytes)
    }
    await received.return()
  }
})
