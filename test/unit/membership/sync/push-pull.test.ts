import { expect, it } from 'vitest'
import { EMPTY_BYTES, utf8Encode } from '../../../../src/base/bytes.ts'
import { MESSAGE_TYPE, type PushPull, WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import {
  decodePushPull,
  decodeStream,
  SwimHarness,
  shoalBytes,
  TextPayload,
} from '../../../support/membership/swim-harness.ts'

const { alive, suspect, dead, left } = WIRE_STATE
const SHOAL_META = encodeTags({ _b: 'boot-1' })
const TAGS = { _b: 'boot-me' }

function pushPull(nodes: PushPull['nodes'], userState: Uint8Array = EMPTY_BYTES, join = false): PushPull {
  return { type: 'pushPull', join, nodes, userState }
}

function shoalNode(): { h: SwimHarness; payload: TextPayload } {
  const payload = new TextPayload()
  return { h: new SwimHarness({ tags: TAGS, payload }), payload }
}

function joinTo(h: SwimHarness, name: string): number {
  const id = h.swim.join(h.address(name), h.now)
  h.collect()
  return id
}

it('a join request to an unknown target lists only this node and carries no user state', () => {
  const { h, payload } = shoalNode()
  h.receive('a', h.alive('a'))
  h.clear()
  joinTo(h, 'seed')
  const request = decodePushPull(h.exchanges[0]!.bytes)
  expect(request.join).toBe(true)
  expect(request.nodes.map(({ name, state }) => [name, state])).toEqual([['me', alive]])
  expect(request.userState).toEqual(EMPTY_BYTES)
  expect(payload.asked).toEqual([])
  expect(h.exchanges[0]).toMatchObject({ to: h.address('seed'), expectReply: true, connectMs: 10_000 })
})

it('the members in a join reply are merged, and the join is reported as successful', () => {
  const { h } = shoalNode()
  const id = joinTo(h, 'seed')
  h.answer(
    h.exchanges[0]!,
    pushPull([h.pushNode('seed', alive, 5), h.pushNode('a', alive, 3), h.pushNode('me', alive)]),
  )
  expect(h.joined).toEqual([{ id, error: undefined }])
  expect(h.eventNames()).toEqual(['join seed', 'join a'])
  expect(h.swim.member('a')?.incarnation).toBe(3)
})

it('after a further join, a node gossips only itself and the alive members that the seed does not list', () => {
  const h = SwimHarness.among('seed', 'listed', 'unlisted', 'gone')
  h.receive('gone', h.dead('gone', 1, 'gone'))
  h.settle()
  joinTo(h, 'seed')
  h.answer(h.exchanges[0]!, pushPull([h.pushNode('seed', alive), h.pushNode('listed', alive)]))
  h.advance(1_000)
  expect(new Set(h.sent('alive').map(({ message }) => message.node))).toEqual(new Set(['me', 'unlisted']))
})

it.each([
  ['no connection', undefined, 'refused'],
  ['an error of the peer', { type: 'err', error: 'no key' } as const, 'the peer replied with an error: no key'],
  ['a reply of another kind', { type: 'user', payload: EMPTY_BYTES } as const, 'unexpected user as reply'],
])('a join that ends with %s reports that error', (_what, reply, error) => {
  const { h } = shoalNode()
  const id = joinTo(h, 'seed')
  if (reply === undefined) h.fail(h.exchanges[0]!)
  else h.answer(h.exchanges[0]!, reply)
  expect(h.joined).toEqual([{ id, error }])
})

it('a join with a late reply is reported as timed out and is not repeated, and the late reply is still merged', () => {
  const { h } = shoalNode()
  const id = joinTo(h, 'seed')
  h.advance(10_000)
  expect(h.joined).toEqual([{ id, error: expect.stringContaining('no reply within 10000 ms') }])
  const again = joinTo(h, 'seed')
  expect(h.joined.slice(1)).toEqual([{ id: again, error: h.joined[0]!.error }])
  expect(h.exchanges).toHaveLength(1)
  h.advance(30_000)
  h.answer(h.exchanges[0]!, pushPull([h.pushNode('seed', alive), h.pushNode('a', alive)]))
  expect([h.state('seed'), h.state('a'), h.joined.length]).toEqual(['alive', 'alive', 2])
})

it('a seed is contacted again if its connection closed without a reply, even after the timeout', () => {
  const { h } = shoalNode()
  joinTo(h, 'seed')
  h.advance(10_000)
  h.fail(h.exchanges[0]!, 'closed')
  expect(h.joined).toHaveLength(1)
  joinTo(h, 'seed')
  expect(h.exchanges).toHaveLength(2)
})

it('one reply completes all concurrent joins to the same address', () => {
  const { h } = shoalNode()
  const [first, second, other] = [joinTo(h, 'seed'), joinTo(h, 'seed'), joinTo(h, 'other')]
  h.answer(h.exchanges[1]!, pushPull([h.pushNode('seed', alive, 5)]))
  expect(h.joined).toEqual([second, first].map((id) => ({ id, error: undefined })))
  h.fail(h.exchanges[0]!)
  h.fail(h.exchanges[2]!)
  expect(h.joined.slice(2)).toEqual([{ id: other, error: 'refused' }])
})

it('pending joins do not block a push/pull with a member', () => {
  const { h } = shoalNode()
  h.receive('a', h.alive('a'))
  for (let i = 0; i < 100; i++) joinTo(h, `silent-${i}`)
  h.clear()
  h.swim.syncWith('a', h.now)
  h.collect()
  expect(h.exchanges.map(({ to }) => to)).toEqual([h.address('a')])
})

it('a second result for the same exchange is ignored', () => {
  const { h } = shoalNode()
  joinTo(h, 'seed')
  h.fail(h.exchanges[0]!)
  h.answer(h.exchanges[0]!, pushPull([h.pushNode('seed', alive)]))
  expect(h.joined).toHaveLength(1)
  expect(h.events).toEqual([])
})

it('a request is answered with the state from before the merge, and is then merged', () => {
  const { h } = shoalNode()
  h.receive('a', h.alive('a'), h.alive('b'), h.dead('b', 1, 'a'))
  const reply = decodePushPull(h.request('new', pushPull([h.pushNode('new', alive)], EMPTY_BYTES, true)))
  expect(reply.join).toBe(false)
  expect(reply.nodes.map(({ name, state }) => [name, state])).toEqual([
    ['me', alive],
    ['a', alive],
    ['b', dead],
  ])
  expect(h.state('new')).toBe('alive')
})

it('a merge treats dead members as suspects, and accepts the states left and alive', () => {
  const { h } = shoalNode()
  h.receive('x', h.alive('a'), h.alive('b'), h.alive('c'), h.alive('d'), h.suspect('d', 1, 'x'))
  const nodes = [
    h.pushNode('a', dead),
    h.pushNode('b', left),
    h.pushNode('c', suspect),
    h.pushNode('d', alive, 2),
    h.pushNode('unknown-dead', dead),
    h.pushNode('unknown-left', left),
    h.pushNode('e', alive),
  ]
  h.request('x', pushPull(nodes))
  expect(['a', 'b', 'c', 'd', 'e'].map((name) => h.state(name))).toEqual([
    'suspect',
    'left',
    'suspect',
    'alive',
    'alive',
  ])
  expect([h.state('unknown-dead'), h.state('unknown-left')]).toEqual([undefined, undefined])
})

it('a list in which this node is suspect, dead or left is refuted', () => {
  for (const state of [suspect, dead, left] as const) {
    const { h } = shoalNode()
    h.receive('a', h.alive('a'))
    h.request('a', pushPull([h.pushNode('me', state, 300)]))
    expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: 301 })
  }
})

it('a request whose user state has the shoal prefix is answered with the local user state', () => {
  const { h, payload } = shoalNode()
  const reply = decodePushPull(h.request('a', pushPull([h.pushNode('a', alive)], shoalBytes('their digest'))))
  expect(payload.asked).toEqual(['their digest'])
  expect(TextPayload.text(reply.userState)).toBe('full')
  expect(payload.merged).toEqual(['their digest'])
})

it('a joining node whose single record identifies it as a shoal node gets the full user state', () => {
  const { h } = shoalNode()
  const reply = decodePushPull(h.request('a', pushPull([h.pushNode('a', alive, 1, SHOAL_META)], EMPTY_BYTES, true)))
  expect(TextPayload.text(reply.userState)).toBe('full')
})

it.each([
  ['a single record without our tag', 1, EMPTY_BYTES, EMPTY_BYTES],
  ['a list of several records, ours among them', 2, SHOAL_META, EMPTY_BYTES],
  ['no record at all', 0, SHOAL_META, EMPTY_BYTES],
  ['user state of another kind', 2, SHOAL_META, utf8Encode('\u0002serf')],
])('a request with %s gets no user state', (_what, count, meta, userState) => {
  const { h, payload } = shoalNode()
  const nodes = ['a', 'b'].slice(0, count).map((name) => h.pushNode(name, alive, 1, meta))
  expect(decodePushPull(h.request('a', pushPull(nodes, userState))).userState).toEqual(EMPTY_BYTES)
  expect(payload.asked).toEqual([])
  expect(payload.merged).toEqual([])
})

it('a periodic push/pull sends the full member list, and also the digest if the peer is a shoal node', () => {
  for (const meta of [SHOAL_META, EMPTY_BYTES]) {
    const payload = new TextPayload()
    const h = new SwimHarness({ tags: TAGS, payload })
    h.receive('a', h.alive('a', 1, { meta }))
    h.settle('a')
    h.advance(30_000)
    const request = decodePushPull(h.exchanges[0]!.bytes)
    expect(request.join).toBe(false)
    expect(request.nodes.map(({ name }) => name)).toEqual(['me', 'a'])
    expect(request.userState).toEqual(meta === SHOAL_META ? shoalBytes('digest') : EMPTY_BYTES)
  }
})

it('push/pull runs once per interval, and less often in a large cluster', () => {
  const count = (members: number): number => {
    const h = new SwimHarness({ config: { probeIntervalMs: 1e6, pushPullIntervalMs: 10_000 } })
    for (let i = 0; i < members; i++) h.receive('x', h.alive(`m${i}`))
    const run = (seconds: number): number => {
      let ended = 0
      for (let i = 0; i < seconds; i++) {
        h.advance(1_000)
        for (const exchange of h.exchanges.splice(0)) {
          h.fail(exchange)
          ended++
        }
      }
      return ended
    }
    run(40) // Skips the start-up phase.
    return run(120)
  }
  expect(count(31)).toBe(12)
  expect(count(32)).toBe(6)
  expect(count(64)).toBe(4)
})

it('a failed periodic push/pull causes a notice and no join result', () => {
  const h = new SwimHarness()
  h.settleWith('a')
  h.advance(30_000)
  h.fail(h.exchanges[0]!, 'refused')
  expect(h.notices).toEqual([{ kind: 'peer-error', peer: h.at('a'), reason: 'refused' }])
  expect(h.joined).toEqual([])
})

it('syncWith starts at most one concurrent push/pull for each member, and none with a dead member', () => {
  const { h } = shoalNode()
  h.settleWith('a', 'b')
  h.receive('a', h.dead('b', 1, 'a'))
  for (const name of ['a', 'a', 'b', 'me', 'nobody']) h.swim.syncWith(name, h.now)
  h.collect()
  expect(h.exchanges.map(({ to }) => to)).toEqual([h.address('a')])
  h.fail(h.exchanges[0]!)
  h.swim.syncWith('a', h.now)
  h.collect()
  expect(h.exchanges).toHaveLength(2)
})

it('a message for one member goes over TCP, to live shoal nodes only', () => {
  const payload = new TextPayload()
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 }, tags: { _b: 'me' }, payload })
  for (const name of ['a', 'dead']) h.receive(name, h.alive(name, 1, { meta: encodeTags({ _b: 'x' }) }))
  h.receive('foreign', h.alive('foreign', 1))
  h.settle('a', 'dead', 'foreign')
  h.receive('a', h.dead('dead', 1, 'a'))
  for (const name of ['a', 'dead', 'foreign', 'me', 'nobody']) h.swim.send(name, shoalBytes('k:1'), h.now)
  h.collect()
  expect(h.exchanges).toMatchObject([{ to: h.address('a'), expectReply: false }])
})

it('what the peer lacks after a merge is sent back as a user message over TCP', () => {
  const { h, payload } = shoalNode()
  payload.rest = 'what you lack'
  joinTo(h, 'seed')
  h.answer(h.exchanges[0]!, pushPull([h.pushNode('seed', alive, 1, SHOAL_META)], shoalBytes('theirs')))
  expect(payload.merged).toEqual(['theirs'])
  expect(h.exchanges[1]).toMatchObject({ to: h.address('seed'), expectReply: false })
  expect(decodeStream(h.exchanges[1]!.bytes)).toEqual({ type: 'user', payload: shoalBytes('what you lack') })
})

it('a new node that discovers a member before its seeds reply starts a push/pull with that member', () => {
  for (const isNew of [true, false]) {
    const h = new SwimHarness({ isNew, config: { pushPullIntervalMs: 1e9 } })
    h.answering.add('a')
    h.receive('a', h.alive('a'))
    h.advance(2_000)
    expect(h.exchanges.map(({ to }) => to)).toEqual(isNew ? [h.address('a')] : [])
  }
})

it('forged members do not make a new node start a push/pull every second', () => {
  const h = new SwimHarness({ isNew: true })
  let seen = 0
  for (let second = 0; second < 60; second++) {
    h.receive('x', h.alive(`forged-${second}`))
    h.advance(1_000)
    for (const exchange of h.exchanges.slice(seen)) h.fail(exchange, 'silent')
    seen = h.exchanges.length
  }
  expect(h.exchanges.filter(({ bytes }) => decodeStream(bytes).type === 'pushPull').length).toBeLessThan(10)
})

it('a join that discovers no new member does not increase the push/pull rate', () => {
  const { h } = shoalNode()
  h.settleWith('a', 'b')
  joinTo(h, 'seed')
  h.answer(h.exchanges.at(-1)!, pushPull([h.pushNode('a', alive), h.pushNode('b', alive)]))
  const before = h.exchanges.length
  h.advance(20_000)
  expect(h.exchanges.length - before).toBeLessThanOrEqual(1)
})

it('user state without the shoal prefix is not merged', () => {
  const { h, payload } = shoalNode()
  joinTo(h, 'seed')
  h.answer(h.exchanges[0]!, pushPull([h.pushNode('seed', alive)], utf8Encode('\u0002serf state')))
  expect(payload.merged).toEqual([])
  expect(h.joined[0]?.error).toBeUndefined()
})

it('a reply with incompatible versions is not merged, and the join fails with the reason', () => {
  const { h, payload } = shoalNode()
  const id = joinTo(h, 'seed')
  const serf = { ...h.pushNode('seed', alive), vsn: Uint8Array.of(1, 5, 2, 2, 5, 5) }
  h.answer(h.exchanges[0]!, pushPull([serf, h.pushNode('a', alive)], shoalBytes('theirs')))
  expect(h.joined).toMatchObject([{ id, error: expect.stringContaining('delegate protocol version') }])
  expect(h.notices).toMatchObject([{ kind: 'version-conflict', peer: h.at('seed') }])
  expect(h.swim.members().map(({ name }) => name)).toEqual(['me'])
  expect(payload.merged).toEqual([])
})

it('a request with incompatible versions is answered but not merged', () => {
  const { h } = shoalNode()
  const serf = { ...h.pushNode('s', alive), vsn: Uint8Array.of(1, 5, 2, 2, 5, 5) }
  expect(decodePushPull(h.request('s', pushPull([serf]))).nodes.map(({ name }) => name)).toEqual(['me'])
  expect(h.state('s')).toBeUndefined()
  expect(h.notices).toMatchObject([{ kind: 'version-conflict' }])
})

it('an IPv4-mapped address is gossiped unchanged, and is connected to as an IPv4 address', () => {
  const { h } = shoalNode()
  const mapped = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10, 0, 9, 9)
  h.receive('a', h.alive('a'), h.alive('b'), h.alive('go', 1, { addr: mapped, port: 7_000 }))
  h.answering.add('a').add('b')
  h.advance(1_000)
  const relayed = h.sent('alive').filter(({ message }) => message.node === 'go')
  expect(relayed.length).toBeGreaterThan(0)
  for (const { message } of relayed) expect(message.addr).toEqual(mapped)
  const reply = decodePushPull(h.request('new', pushPull([h.pushNode('new', alive)], EMPTY_BYTES, true)))
  expect(reply.nodes.find(({ name }) => name === 'go')?.addr).toEqual(mapped)
  expect(h.swim.member('go')?.address).toBe('10.0.9.9:7000')
  h.swim.syncWith('go', h.now)
  h.collect()
  expect(h.exchanges.at(-1)?.to).toEqual({ host: '10.0.9.9', port: 7_000 })
})

it('a node with too many concurrent joins redirects those that support it, and sends the full list to the others', () => {
  const { h } = shoalNode()
  const names = Array.from({ length: 200 }, (_, i) => `n${i}`)
  const rows = names.map((name) => ({ ...h.pushNode(name, alive, 1), meta: SHOAL_META }))
  h.request('n0', pushPull(rows))
  const ask = (index: number, refer: boolean): PushPull =>
    decodePushPull(
      h.request(`new-${index}`, { ...pushPull([h.pushNode(`new-${index}`, alive)], EMPTY_BYTES, true), refer })!,
    )
  const replies = Array.from({ length: 100 }, (_, index) => ask(index, true))
  const referring = replies.filter(({ refer }) => refer === true)
  expect(replies[0]!.nodes.length).toBeGreaterThan(200)
  expect(referring.length).toBeGreaterThan(40)
  for (const { nodes } of referring) {
    expect(nodes).toHaveLength(8)
    for (const { name } of nodes) expect(names).toContain(name)
  }
  expect(ask(100, false).nodes.length).toBeGreaterThan(300)
  h.advance(1_000)
  expect(ask(101, true).nodes.length).toBeGreaterThan(300)
})

it('a joining node follows one redirect, and does not follow a second', () => {
  const { h } = shoalNode()
  const id = joinTo(h, 'seed')
  const referral = { ...pushPull([h.pushNode('a', alive, 3)]), refer: true }
  h.answer(h.exchanges[0]!, referral)
  expect(h.joined).toEqual([])
  expect(h.exchanges[1]).toMatchObject({ to: h.address('a') })
  expect(decodePushPull(h.exchanges[1]!.bytes)).toMatchObject({ join: true, nodes: [{ name: 'me' }] })
  h.answer(h.exchanges[1]!, referral)
  expect(h.joined).toEqual([{ id, error: undefined }])
  expect(h.exchanges).toHaveLength(2)
})

it('a joining node falls back to the busy seed if all redirect targets fail', () => {
  const { h } = shoalNode()
  const id = joinTo(h, 'seed')
  h.answer(h.exchanges[0]!, { ...pushPull([h.pushNode('a', alive), h.pushNode('b', alive)]), refer: true })
  h.fail(h.exchanges[1]!)
  h.fail(h.exchanges[2]!)
  expect(h.joined).toEqual([])
  expect(h.exchanges.map(({ to }) => to)).toEqual(expect.arrayContaining([h.address('a'), h.address('b')]))
  expect(h.exchanges[3]).toMatchObject({ to: h.address('seed') })
  h.answer(h.exchanges[3]!, pushPull([h.pushNode('seed', alive)]))
  expect(h.joined).toEqual([{ id, error: undefined }])
})

/** A node that has just discovered `count` members of a mass start. */
function amongStarting(count: number): SwimHarness {
  const { h } = shoalNode()
  const rows = Array.from({ length: count }, (_, i) => h.pushNode(`n${i}`, alive, 1, SHOAL_META))
  h.request('n0', pushPull(rows))
  h.clear()
  return h
}

function askOf(h: SwimHarness, name: string, join: boolean): PushPull {
  const request = { ...pushPull([h.pushNode(name, alive, 1, SHOAL_META)], EMPTY_BYTES, join), refer: true }
  return decodePushPull(h.request(name, request)!)
}

it('bulk sync requests that allow a redirect are sent to the last members that got the list, up to a limit for each member', () => {
  const h = amongStarting(999)
  const replies = Array.from({ length: 999 }, (_, i) => askOf(h, `n${i}`, false))
  const servedCount = replies.findIndex(({ refer }) => refer === true)
  const served = Array.from({ length: 8 }, (_, i) => `n${servedCount - 8 + i}`)
  const toServed = replies.filter(({ nodes }) => nodes.every(({ name }) => served.includes(name)))
  expect(servedCount).toBe(10)
  expect(toServed).toHaveLength(8 * 64)
  expect(replies.at(-1)!.nodes).toHaveLength(8)
})

it('during a mass start, a repeated join is redirected instead of getting a second full list', () => {
  const h = amongStarting(50)
  expect(askOf(h, 'new', true).nodes).toHaveLength(51)
  expect(askOf(h, 'new', true)).toMatchObject({ refer: true, nodes: { length: 8 } })
})

/** Advances the time until the node starts a push/pull, which is then the first recorded exchange. */
function advanceToExchange(h: SwimHarness): void {
  for (let ms = 0; ms < 10_000; ms++) {
    h.clear()
    h.advance(1)
    if (h.exchanges[0]?.bytes[0] === MESSAGE_TYPE.pushPull) return
  }
}

it('a bulk sync does not allow a redirect, because its target is already random', () => {
  const h = amongStarting(50)
  advanceToExchange(h)
  expect(decodePushPull(h.exchanges[0]!.bytes).refer).not.toBe(true)
})

it.each([
  [100, 10_000],
  [5_000, 30_000],
  [9_000, 54_000],
])('after a bulk sync that took %d ms, the next one has a timeout of %d ms', (tookMs, timeoutMs) => {
  const h = amongStarting(50)
  advanceToExchange(h)
  h.advance(tookMs)
  const newcomers = Array.from({ length: 20 }, (_, i) => h.pushNode(`new${i}`, alive, 1, SHOAL_META))
  h.answer(h.exchanges[0]!, pushPull(newcomers))
  advanceToExchange(h)
  // The fetch has started up to 1 ms before `advanceToExchange` returned, and the timeout is six times its duration.
  expect(h.exchanges[0]!.timeoutMs - timeoutMs).toSatisfy((ms: number) => ms >= 0 && ms <= 6)
})

it.each([
  ['is alive', 0, alive],
  ['has left', 1, left],
])('if the target of a pending bulk sync %s, the node sends %d new requests', (_, count, state) => {
  const h = amongStarting(50)
  advanceToExchange(h)
  const { host } = h.exchanges[0]!.to
  const target = h.swim.members().find(({ address }) => address.startsWith(`${host}:`))!
  h.request('n2', pushPull([h.pushNode(target.name, state, 1, SHOAL_META)]))
  h.clear()
  h.advance(4_000)
  expect(h.exchanges).toHaveLength(count)
})

it('shared descriptions are requested in a join, and sent only in reply to such a request', () => {
  const payload = Object.assign(new TextPayload(), { sharedState: () => shoalBytes('shared') })
  const h = new SwimHarness({ tags: TAGS, payload })
  joinTo(h, 'seed')
  expect(decodePushPull(h.exchanges[0]!.bytes).shared).toBe(true)
  const request = pushPull([h.pushNode('a', alive)], shoalBytes('digest'))
  expect(decodePushPull(h.request('a', { ...request, shared: true })!).userState).toEqual(shoalBytes('shared'))
  expect(decodePushPull(h.request('a', request)!).userState).not.toEqual(shoalBytes('shared'))
})

it('the reply to a bulk sync leaves out the known members, unless their state or incarnation has changed', () => {
  const asking = amongStarting(50)
  advanceToExchange(asking)
  const { known } = decodePushPull(asking.exchanges[0]!.bytes)
  const h = amongStarting(52)
  h.request('n0', pushPull([h.pushNode('n1', alive, 2, SHOAL_META), h.pushNode('n2', left, 1, SHOAL_META)]))
  const namesFor = (hashes: Uint8Array | undefined): string[] =>
    decodePushPull(h.request('n0', { ...pushPull([h.pushNode('n0', alive, 1, SHOAL_META)]), known: hashes })!)
      .nodes.map(({ name }) => name)
      .sort()
  const ends = asking.swim
    .members()
    .filter(({ name, address }) => !/^n\d/.test(name) || address.startsWith(`${asking.exchanges[0]!.to.host}:`))
  expect(ends).toHaveLength(2)
  expect(namesFor(known)).toEqual([...new Set(['n1', 'n2', 'n50', 'n51', ...ends.map(({ name }) => name)])].sort())
  expect(namesFor(undefined)).toHaveLength(53)
  expect(namesFor(Uint8Array.of(1, 2, 3, 4, 5))).toHaveLength(53)
})
