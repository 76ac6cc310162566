import { describe, expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { decodePushPull, type SentMessage, SwimHarness } from '../../../support/membership/swim-harness.ts'

const config = { pushPullIntervalMs: 100_000_000 }
const SHOAL = encodeTags({ _b: '0123456789abcdef0123' })

/** The pings without a node name that check whether any node is listening at the address of this peer. */
function reconnectPings(h: SwimHarness, name: string): SentMessage<'ping'>[] {
  return h.sent('ping').filter(({ to, message }) => to === h.at(name) && message.node === '')
}

/** A node that knew these members, of which `b` has left. */
function withoutB(...others: string[]): SwimHarness {
  const h = new SwimHarness({ config })
  h.settleWith('b', ...others)
  h.answering.delete('b')
  h.receive('b', h.dead('b', 1, 'b'))
  h.clear()
  return h
}

describe('the address of a departed member', () => {
  it('is pinged ten times a second at first, and about once a second later, by a node without peers', () => {
    const h = withoutB()
    h.advance(2_000)
    expect(reconnectPings(h, 'b').length).toBeGreaterThanOrEqual(19)
    expect(reconnectPings(h, 'b').length).toBeLessThanOrEqual(26)
    h.advance(100_000)
    h.clear()
    h.advance(10_000)
    expect(reconnectPings(h, 'b').length).toBeGreaterThanOrEqual(9)
    expect(reconnectPings(h, 'b').length).toBeLessThanOrEqual(13)
  })

  it('is pinged about as often in total in a large cluster as in a cluster of three', () => {
    const h = withoutB(...Array.from({ length: 29 }, (_, i) => `m${i}`))
    h.advance(4_000)
    expect(reconnectPings(h, 'b').length).toBeGreaterThanOrEqual(2)
    expect(reconnectPings(h, 'b').length).toBeLessThanOrEqual(6)
  })

  it('is pinged within a limit of about 100 pings a second for all departed members', () => {
    const h = new SwimHarness({ config })
    const gone = Array.from({ length: 50 }, (_, i) => `gone${i}`)
    h.settleWith('a', ...gone)
    for (const name of gone) h.answering.delete(name)
    for (const name of gone) h.receive(name, h.dead(name, 1, name))
    h.advance(2_000)
    h.clear()
    h.advance(1_000)
    const pings = gone.flatMap((name) => reconnectPings(h, name))
    expect(pings.length).toBeGreaterThan(50)
    expect(pings.length).toBeLessThan(130)
  })

  it('is pinged with backoff, even if its port keeps refusing connections', () => {
    const h = new SwimHarness({ config })
    for (const name of ['a', 'c']) h.receive(name, h.alive(name, 1, { meta: SHOAL }))
    h.settle('a', 'c')
    h.advance(10_000)
    h.answering.delete('c')
    for (let ms = 0; ms < 60_000; ms += 50) {
      for (const exchange of h.exchanges.splice(0)) h.fail(exchange, 'refused')
      if (ms === 50_000) h.clear()
      h.advance(50)
    }
    expect(h.state('c')).toBe('suspect')
    expect(reconnectPings(h, 'c').length).toBeGreaterThan(0)
    expect(reconnectPings(h, 'c').length).toBeLessThan(15)
  })

  it('is not pinged after ten minutes', () => {
    const h = withoutB('a')
    h.advance(610_000)
    h.clear()
    h.advance(60_000)
    expect(reconnectPings(h, 'b')).toEqual([])
  })

  it('gets a push/pull as soon as a node answers there, even under another name', () => {
    const h = withoutB()
    h.advance(1_000)
    h.ack('b', reconnectPings(h, 'b').at(-1)!.message.seqNo)
    const [exchange] = h.exchanges
    expect(decodePushPull(exchange!.bytes).nodes.map(({ name, state }) => [name, state])).toContainEqual(['b', 3])
    const nodes = [{ ...h.pushNode('new', 0, 7, SHOAL), addr: h.alive('b').addr }]
    h.answer(exchange!, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
    expect(h.state('new')).toBe('alive')
    h.clear()
    h.advance(10_000)
    expect(reconnectPings(h, 'b')).toEqual([])
  })

  it('gets no push/pull while many members are returning, as when a partition heals', () => {
    const others = Array.from({ length: 39 }, (_, i) => `m${i}`)
    const h = withoutB(...others)
    const answer = (): void => {
      const from = reconnectPings(h, 'b').length
      h.advanceUntil(() => reconnectPings(h, 'b').length > from, 60_000)
      h.ack('b', reconnectPings(h, 'b').at(-1)!.message.seqNo)
    }
    const toB = (): number => h.exchanges.filter(({ to }) => to.host === h.address('b').host).length
    for (const name of ['m1', 'm2', 'm3']) h.receive('m0', h.dead(name, 1, 'm0'), h.alive(name, 2))
    answer()
    expect(toB()).toBe(0)
    h.advance(10_000)
    answer()
    expect(toB()).toBe(1)
  })

  it('is pinged with backoff if it answers pings but every push/pull fails', () => {
    const h = withoutB()
    let answered = 0
    for (let ms = 0; ms < 60_000; ms += 50) {
      h.advance(50)
      for (const { message } of reconnectPings(h, 'b').slice(answered)) {
        h.ack('b', message.seqNo)
        answered++
      }
      for (const exchange of h.exchanges.splice(0)) h.fail(exchange)
    }
    expect(answered).toBeGreaterThan(3)
    expect(answered).toBeLessThanOrEqual(12)
  })

  it('answers no reconnect pings while that member is still finishing its calls', () => {
    const h = new SwimHarness({ config })
    h.settleWith('a')
    h.swim.leave(h.now)
    h.collect()
    h.clear()
    const ping = { type: 'ping', seqNo: 1, source: h.source('a') } as const
    h.receive('a', { ...ping, node: '' })
    expect(h.sent('ack')).toEqual([])
    h.receive('a', { ...ping, node: 'me' })
    expect(h.sent('ack')).toHaveLength(1)
  })
})

it('a suspect that is only slow gets no reconnect pings, so that it is not flooded with push/pulls when it recovers', () => {
  const h = new SwimHarness({ config })
  h.settleWith('a', 'b')
  h.receive('a', h.suspect('b', 1, 'a'))
  h.clear()
  h.advance(2_000)
  expect(h.state('b')).toBe('suspect')
  expect(reconnectPings(h, 'b')).toEqual([])
})

it('an unresponsive seed is joined as soon as it answers, and is not pinged after it is removed from the seeds', () => {
  const h = new SwimHarness({ config })
  h.swim.seekSeeds([h.address('s'), h.address('t')], h.now)
  h.advance(500)
  h.swim.seekSeeds([h.address('s')], h.now)
  h.clear()
  h.advance(500)
  expect(reconnectPings(h, 't')).toEqual([])
  h.ack('s', reconnectPings(h, 's').at(-1)!.message.seqNo)
  expect(h.exchanges.map(({ to }) => to)).toEqual([h.address('s')])
  expect(decodePushPull(h.exchanges[0]!.bytes).join).toBe(true)
})
