/** When the gateway renews an outdated shared call, and what viewers get when they are handed over. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { feedCounts } from '../../../support/http/feed-source.ts'
import { type Page, PriceFeeds, Prices } from '../../../support/http/price-feeds.ts'

const KEY = 'lot'
/** Longer than the first backoff of a failed call. */
const HAND_OVER_MS = 400

let feeds: PriceFeeds
/** The instance that has the key unless its weight is 0. */
let primary: string
let secondary: string

beforeEach(async () => {
  feeds = await PriceFeeds.create()
  for (const name of ['a', 'b']) await feeds.start(name)
  await feeds.net.settled()
  ;[primary, secondary] = feeds.web.getNodes(Prices, { key: KEY }) as [string, string]
})

async function moveKeyTo(instance: string): Promise<void> {
  feeds.instances.get(primary)?.setWeight(instance === primary ? 1 : 0)
  await feeds.net.until(() => feeds.ownerOf(KEY) === instance)
}

async function open(id = KEY): Promise<Page> {
  const page = feeds.open(id)
  await feeds.advance()
  return page
}

async function update(instance: string): Promise<void> {
  feeds.update(KEY, instance)
  await feeds.advance()
}

async function fail(instance: string): Promise<void> {
  feeds.fail(KEY, instance)
  await feeds.advance(HAND_OVER_MS)
}

describe('a shared call that brings an item after its key has moved', () => {
  let early: Page

  beforeEach(async () => {
    early = await open()
    await moveKeyTo(secondary)
    await open()
    await update(primary)
  })

  it('does not let a viewer who reloads go back to an older item', async () => {
    early.leave()
    await feeds.advance()
    expect([early.prices, (await open()).prices]).toEqual([[0, 1], [1]])
  })

  it('costs new viewers no call while its viewers stay', async () => {
    for (let count = 0; count < 3; count++) {
      await update(primary)
      await open()
    }
    expect(feeds.starts).toBe(2)
  })
})

it('a change between positive weights checks the key of no feed', async () => {
  await open()
  const setWeight = async (weight: number): Promise<void> => {
    feeds.instances.get(primary)?.setWeight(weight)
    await feeds.net.until(() => feeds.web.getInstances(Prices).some((one) => one.weight === weight))
  }
  await setWeight(2)
  const getNodes = vi.spyOn(feeds.web, 'getNodes')
  await setWeight(3)
  expect(getNodes).not.toHaveBeenCalled()
  await setWeight(0)
  expect(getNodes).toHaveBeenCalled()
})

describe('a shared call whose key has had another instance', () => {
  let early: Page

  beforeEach(async () => {
    early = await open()
    await moveKeyTo(secondary)
    await update(secondary)
    await moveKeyTo(primary)
  })

  it('is not renewed merely because the key returns', async () => {
    await feeds.advance(60_000)
    expect([early.prices, feeds.starts]).toEqual([[0], 1])
  })

  it('is renewed for a new viewer, which does not get the outdated item', async () => {
    const late = await open()
    expect([early.prices, late.prices]).toEqual([[0, 1], [1]])
    expect([feeds.calls.size, feedCounts(feeds.web)]).toEqual([1, [1, 2]])
  })

  it('is renewed only once for several new viewers', async () => {
    feeds.readMs = () => 75
    const pages = [await open(), await open(), await open()]
    expect([pages.map(({ prices }) => prices), feeds.starts]).toEqual([[[1], [1], [1]], 2])
  })

  it('gives its viewers an error if the renewed call brings no item for 30 s, and cancels that call', async () => {
    feeds.readMs = () => 600_000
    const late = await open()
    await feeds.advance(29_500)
    expect([early.errors, late.errors]).toEqual([[], []])
    await feeds.advance(600)
    expect([early.errors, late.errors, late.prices]).toEqual([[504], [504], []])
    expect([feeds.calls.size, feedCounts(feeds.web)]).toEqual([0, [0, 0]])
  })

  it('keeps its viewers if the handler of the renewed call fails once before its first item', async () => {
    feeds.readMs = () => {
      if (feeds.starts === 2) throw new Error('the pool has no free connection')
      return 0
    }
    const late = await open()
    await feeds.advance(HAND_OVER_MS)
    expect([early.errors, late.errors]).toEqual([[], []])
    expect([early.prices, late.prices]).toEqual([[0, 1], [1]])
  })

  it('keeps its viewers if the renewed call is quiet after its first item', async () => {
    await open()
    await feeds.advance(60_000)
    expect([early.errors, feeds.starts]).toEqual([[], 2])
  })
})

describe('a viewer of a shared call on the previous instance of its key', () => {
  let early: Page

  beforeEach(async () => {
    early = await open()
    await moveKeyTo(secondary)
  })

  it('is handed over to a renewed call, so that a late update is not undone', async () => {
    const late = await open()
    await update(primary)
    await fail(primary)
    expect([early.prices, late.prices]).toEqual([
      [0, 1, 1],
      [0, 1],
    ])
    expect([feeds.calls.size, feedCounts(feeds.web)]).toEqual([1, [1, 2]])
  })

  it('reconnects to a renewed call after its own call has failed with an error that is not temporary', async () => {
    await open()
    await update(primary)
    feeds.fail(KEY, primary, new Error('bug'))
    await feeds.advance()
    await feeds.advance(2_000)
    expect([early.errors, early.prices]).toEqual([[500], [0, 1, 1]])
  })

  it('is not handed over to a call that has no item yet, because that call may hang', async () => {
    feeds.readMs = () => (feeds.starts === 2 ? 600_000 : 0)
    const late = await open()
    await fail(primary)
    expect([early.prices, late.prices, feedCounts(feeds.web)]).toEqual([[0, 0], [], [2, 2]])
  })
})

it('does not renew a shared call whose key has stayed while the instances changed', async () => {
  await open()
  await feeds.stop(secondary)
  await feeds.net.settled()
  expect([(await open()).prices, feeds.starts]).toEqual([[0], 1])
})

it('looks up the key of each shared feed when a weight changes, but not when meta changes', async () => {
  const ids = [...'12345678']
  for (const id of ids) await open(id)
  const lookups = vi.spyOn(feeds.web, 'getNodes')
  let events = 0
  feeds.web.on('service', () => events++)
  feeds.instances.get(primary)?.setWeight(2)
  await feeds.net.until(() => events === 1)
  expect(lookups).toHaveBeenCalledTimes(ids.length)
  for (let load = 1; load <= 3; load++) {
    feeds.instances.get(primary)?.setMeta({ load })
    await feeds.net.until(() => events === 1 + load)
  }
  expect(lookups).toHaveBeenCalledTimes(ids.length)
})

describe('an outdated shared call whose key has no instance', () => {
  let late: Page

  beforeEach(async () => {
    await open()
    await moveKeyTo(secondary)
    late = await open()
    await update(secondary)
    feeds.instances.get(secondary)?.setWeight(0)
    await feeds.net.until(() => feeds.ownerOf(KEY) === undefined)
  })

  it('gets no viewer of a call that fails', async () => {
    await fail(secondary)
    expect(late.prices).toEqual([0, 1])
  })

  it('gets no new viewer', async () => {
    late.leave()
    expect((await open()).prices).toEqual([])
  })
})
