import { afterEach, expect, it } from 'vitest'
import { newLoad } from '../../support/rpc/rpc-fakes.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { serving } from '../../support/rpc/serving.ts'

const bed = new RpcTestbed()
afterEach(() => bed.close())

/**
 * Calls `use` at each stack depth, the deepest first, until it does not overflow. Returns the number of overflows. The
 * padding arguments shift the stack, so that the overflow happens at different points.
 */
function atTheEndOfTheStack(use: () => void, ..._padding: readonly unknown[]): number {
  let failures = 0
  let hadRoom = false
  const descend = (): void => {
    try {
      descend()
    } catch {
      failures++ // the next frame up has a little more room
    }
    if (hadRoom) return
    use()
    hadRoom = true
  }
  descend()
  return failures
}

it('a stack overflow while starting a call fails only that call and leaves the counters at zero', async () => {
  const load = newLoad()
  const candidate = { ...(await bed.callee()).candidate, load }
  // With pings this rare, a request is sent only if the call itself schedules the flush.
  const { peers } = bed.caller({ pingMs: 60_000 })
  const echo = (): Promise<unknown> => peers.attempt(candidate, request('echo', [1]))
  await echo()
  for (let padding = 0; padding < 32; padding++) {
    const answers: Promise<unknown>[] = []
    const failures = atTheEndOfTheStack(() => answers.push(echo()), ...new Array(padding).fill(0))
    expect(failures).toBeGreaterThan(10)
    expect(await Promise.all([...answers, echo(), echo()])).toEqual([[1], [1], [1]])
    expect(await echo()).toEqual([1])
    expect([peers.stats().inFlight, peers.pending(candidate.node), load.pending]).toEqual([0, 0, 0])
  }
})

it.each([
  ['at once', () => 1],
  ['later', async () => 1],
])('a stack overflow in local calls that return %s leaves the load at zero', async (_when, get) => {
  const { callLocally, load, close } = serving({ get })
  for (let padding = 0; padding < 32; padding++) {
    const answers: Promise<unknown>[] = []
    const failures = atTheEndOfTheStack(() => answers.push(callLocally()), ...new Array(padding).fill(0))
    expect(failures).toBeGreaterThan(10)
    await Promise.allSettled(answers)
    expect(load.pending).toBe(0)
  }
  close()
})
