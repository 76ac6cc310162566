/** Admission hooks and the allow list. While a hook is pending, the core keeps running and delays only that update. */
import { expect, it } from 'vitest'
import { EMPTY_BYTES, utf8Encode } from '../../../../src/base/bytes.ts'
import { VERDICTS_MAX } from '../../../../src/membership/admission/pending.ts'
import {
  decodePushPull,
  decodeStream,
  type HarnessOptions,
  SwimHarness,
} from '../../../support/membership/swim-harness.ts'

const CONFIG = { pushPullIntervalMs: 1e9 }

function asking(asks: Partial<NonNullable<HarnessOptions['asks']>> = {}): SwimHarness {
  return new SwimHarness({ config: CONFIG, asks: { members: false, merges: false, ...asks } })
}

function asked(h: SwimHarness): string[] {
  return h.questions.map(({ question }) => (question.kind === 'member' ? question.member.name : question.merge.address))
}

const join = (h: SwimHarness, ...names: readonly string[]) =>
  ({
    type: 'pushPull',
    join: true,
    nodes: names.map((name) => h.pushNode(name, 0)),
    userState: new Uint8Array(),
  }) as const

it('an unknown member is neither listed nor gossiped until the hook admits it', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 3))
  expect(asked(h)).toEqual(['a'])
  expect(h.questions[0]!.question).toMatchObject({
    member: { name: 'a', address: h.at('a'), state: 'alive', incarnation: 3 },
  })
  expect(h.state('a')).toBeUndefined()
  expect(h.swim.stats().queued.rumours).toBe(0)
  h.judge()
  expect(h.state('a')).toBe('alive')
  expect(h.events.map(({ type }) => type)).toEqual(['join'])
})

it('the hook is asked about a dead member only when an alive message has a higher incarnation', () => {
  const h = asking({ members: true })
  h.receive('b', h.dead('a', 7, 'b'))
  h.receive('b', h.alive('a', 7))
  expect(asked(h)).toEqual([])
  h.receive('b', h.alive('a', 8))
  expect(asked(h)).toEqual(['a'])
})

it('a refused member is ignored from any source and reported once, and the hook is not asked again for 30 s', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 3))
  h.judge('not one of ours')
  h.receive('b', h.alive('a', 4))
  h.request('b', { type: 'pushPull', join: false, nodes: [h.pushNode('a', 0, 5)], userState: new Uint8Array() })
  expect(h.state('a')).toBeUndefined()
  expect(h.questions).toEqual([])
  expect(h.notices).toEqual([{ kind: 'member-refused', member: 'a', address: h.at('a'), reason: 'not one of ours' }])
  expect(h.swim.stats().drops.refused).toBe(3)
  h.advance(30_001)
  h.receive('b', h.alive('a', 6))
  expect(asked(h)).toEqual(['a'])
})

it('other updates are processed while a hook is pending, and the admitted member gets its latest incarnation', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 3))
  h.receive('a', h.alive('a', 8))
  h.receive('b', h.alive('b', 1))
  expect(asked(h)).toEqual(['a', 'b'])
  h.judge()
  expect(h.swim.member('a')).toMatchObject({ state: 'alive', incarnation: 8 })
})

it('metadata that changes while the hook is pending needs its own verdict', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 3))
  h.receive('a', h.alive('a', 4, { meta: utf8Encode('changed') }))
  h.judge()
  expect(h.swim.member('a')?.incarnation).toBe(3)
  expect(asked(h)).toEqual(['a'])
  h.judge('no')
  expect(h.swim.member('a')?.incarnation).toBe(3)
})

it('a refutation by a known member bypasses the hook, but a change of its tags does not', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 1))
  h.judge()
  h.receive('b', h.suspect('a', 1, 'b'))
  h.receive('a', h.alive('a', 2))
  expect(h.questions).toEqual([])
  expect(h.state('a')).toBe('alive')
  h.receive('a', h.alive('a', 3, { meta: utf8Encode('x') }))
  expect(asked(h)).toEqual(['a'])
})

it('the hook is asked again when a member that left rejoins', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 1))
  h.judge()
  h.receive('b', h.dead('a', 1, 'a'))
  h.receive('a', h.alive('a', 2))
  expect(h.state('a')).toBe('left')
  expect(asked(h)).toEqual(['a'])
  h.judge()
  expect(h.state('a')).toBe('alive')
})

it('a hook that does not answer within 5 s refuses the member, and its late verdict is ignored', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 1))
  const { id } = h.questions[0]!
  h.advance(5_000)
  expect(h.notices).toMatchObject([{ kind: 'member-refused', reason: 'the hook did not answer within 5000 ms' }])
  h.swim.handleVerdict(id, undefined, h.now)
  h.collect()
  expect(h.state('a')).toBeUndefined()
})

it('the number of pending verdicts is bounded, and excess updates are counted as drops', () => {
  const h = new SwimHarness({ config: CONFIG, asks: { members: true, merges: false } })
  for (let i = 0; i < VERDICTS_MAX + 10; i++) h.receive('x', h.alive(`m${i}`))
  expect(h.questions).toHaveLength(VERDICTS_MAX)
  expect(h.swim.stats().drops['verdicts-full']).toBe(10)
})

it('a peer whose merge is refused every few seconds is reported only rarely', () => {
  const h = asking({ merges: true })
  for (let tries = 0; tries < 720; tries++) {
    const name = `other-${tries % 2}`
    const nodes = [h.pushNode(name, 0)]
    h.swim.handleStream(tries, { type: 'pushPull', join: true, nodes, userState: EMPTY_BYTES }, h.address(name), h.now)
    h.collect()
    h.judge('another datacenter')
    h.advance(5_000)
  }
  expect(new Set(h.notices.map((notice) => 'peer' in notice && notice.peer)).size).toBe(2)
  expect(h.notices.length).toBeLessThanOrEqual(2 * 7)
})

it('an incoming join waits for the merge hook, and is then merged or answered with only the reason for the refusal', () => {
  const h = asking({ merges: true })
  const stream = (id: number) => h.replies.find((reply) => reply.stream === id)
  h.swim.handleStream(1, join(h, 'new', 'other'), h.address('new'), h.now)
  h.swim.handleStream(2, join(h, 'bad'), h.address('bad'), h.now)
  h.collect()
  expect(h.replies).toEqual([])
  const merge = { address: h.at('new'), initiator: false, members: [{ name: 'new' }, { name: 'other' }] }
  expect(h.questions[0]!.question).toMatchObject({ kind: 'merge', merge })
  h.judge()
  h.judge('wrong datacenter')
  expect(decodePushPull(stream(1)!.bytes).nodes.map(({ name }) => name)).toEqual(['me'])
  expect(decodeStream(stream(2)!.bytes)).toEqual({ type: 'err', error: 'merge refused: wrong datacenter' })
  expect([h.state('new'), h.state('other'), h.state('bad')]).toEqual(['alive', 'alive', undefined])
  expect(h.notices).toEqual([{ kind: 'merge-refused', peer: h.at('bad'), reason: 'wrong datacenter' }])
})

it.each([
  ['lists only itself', ['new'], undefined],
  ['lists another member first', ['other', 'new'], undefined],
  ['connects from another IP address', ['new'], '192.168.0.9'],
])('the merge hook gets the source IP address and the gossip port of a joining node that %s', (_, names, source) => {
  const h = asking({ merges: true })
  const host = source ?? h.address('new').host
  const nodes = names.map((name) => ({ ...h.pushNode(name, 0), port: name === 'new' ? 7_001 : 7_002 }))
  h.swim.handleStream(1, { type: 'pushPull', join: true, nodes, userState: EMPTY_BYTES }, { host, port: 50_000 }, h.now)
  h.collect()
  expect(h.questions[0]!.question).toMatchObject({ merge: { address: `${host}:7001` } })
})

it('a joining node first fetches the member list anonymously, and joins once its merge hook accepts the list', () => {
  const h = asking({ merges: true })
  const id = h.swim.join(h.address('seed'), h.now)
  h.collect()
  const [preview] = h.exchanges
  expect(decodePushPull(preview!.bytes)).toMatchObject({ join: false, nodes: [] })
  h.answer(preview!, { ...join(h, 'seed', 'x'), join: false })
  expect(h.questions[0]!.question).toMatchObject({
    merge: { initiator: true, members: [{ name: 'seed' }, { name: 'x' }] },
  })
  expect(h.state('seed')).toBeUndefined()
  h.judge()
  const real = h.exchanges.at(-1)!
  expect(decodePushPull(real.bytes)).toMatchObject({ join: true, nodes: [{ name: 'me' }] })
  h.answer(real, { ...join(h, 'seed', 'x'), join: false })
  expect(h.joined).toEqual([{ id, error: undefined }])
  expect(h.state('x')).toBe('alive')
})

it('a joining node whose own merge hook refuses never announces itself to the seed', () => {
  const h = asking({ merges: true })
  const id = h.swim.join(h.address('seed'), h.now)
  h.collect()
  h.answer(h.exchanges[0]!, { ...join(h, 'seed'), join: false })
  h.judge('too many of them')
  expect(h.exchanges).toHaveLength(1)
  expect(h.joined).toEqual([{ id, error: 'merge refused on this side: too many of them' }])
  expect(h.state('seed')).toBeUndefined()
})

it('at most 256 joins run concurrently', () => {
  const h = new SwimHarness({ config: CONFIG })
  const ids = Array.from({ length: 300 }, () => h.swim.join(h.address('seed'), h.now))
  h.collect()
  expect(new Set(ids).size).toBe(300)
  expect(h.exchanges).toHaveLength(256)
  expect(h.joined).toHaveLength(44)
  expect(h.joined[0]!.error).toContain('256 joins are in progress')
})

it('a member with an address outside the allow list is ignored and counted', () => {
  const h = new SwimHarness({ config: CONFIG, isAllowed: (host) => host.startsWith('10.') })
  h.receive('a', h.alive('a'), h.alive('far', 1, { addr: Uint8Array.of(192, 168, 0, 1) }))
  expect([h.state('a'), h.state('far')]).toEqual(['alive', undefined])
  expect(h.swim.stats().drops).toEqual({ 'not-allowed': 1 })
})

it('a full member table evicts unverified members first, then dead members, and never a verified live member', () => {
  const h = new SwimHarness({ config: { ...CONFIG, memberMax: 4 } })
  h.settleWith('live', 'dead')
  h.advance(2_000) // Both members answer a probe, which verifies their addresses.
  h.receive('x', h.dead('dead', 1, 'x'), h.alive('m1'))
  h.clear()
  const reaped = (): string[] => h.events.filter(({ type }) => type === 'reap').map(({ member }) => member.name)
  h.receive('x', h.alive('m2'))
  expect(reaped()).toEqual(['m1'])
  h.answering.add('m2')
  h.advance(5_000)
  h.receive('x', h.alive('m3'))
  expect(reaped()).toEqual(['m1', 'dead'])
  h.answering.add('m3')
  h.advance(5_000)
  h.receive('x', h.alive('m4'))
  expect(reaped()).toEqual(['m1', 'dead'])
  expect(h.swim.stats().drops['members-full']).toBe(1)
})

it('a stall extends the timeout of a hook', () => {
  const h = asking({ members: true })
  h.receive('a', h.alive('a', 3))
  h.now += 6_000
  h.swim.handleStall(6_000)
  h.swim.handleTimeout(h.now)
  h.judge()
  expect(h.state('a')).toBe('alive')
})

it('a join completes when the hook has decided on every member in the reply', () => {
  const h = asking({ members: true })
  const id = h.swim.join(h.address('seed'), h.now)
  h.collect()
  h.answer(h.exchanges[0]!, join(h, 'seed', 'a'))
  expect(asked(h)).toEqual(['seed', 'a'])
  h.receive('b', h.alive('b'))
  h.judge()
  expect(h.joined).toEqual([])
  h.judge('no')
  expect(h.joined).toEqual([{ id, error: undefined }])
  expect([h.state('seed'), h.state('a'), h.state('b')]).toEqual(['alive', undefined, undefined])
})

it('a join is refused at once while too many joins wait for the hook, and a later join reaches the hook', () => {
  const h = asking({ merges: true })
  for (let n = 0; n <= 32; n++) h.swim.handleStream(n, join(h, `n${n}`), h.address(`n${n}`), h.now)
  h.collect()
  expect(h.questions).toHaveLength(32)
  expect(h.notices).toMatchObject([{ reason: 'too many joins are waiting for the admitMerge hook' }])
  while (h.questions.length > 0) h.judge()
  expect([h.state('n0'), h.state('n32')]).toEqual(['alive', undefined])
  h.swim.handleStream(1_000, join(h, 'late'), h.address('late'), h.now)
  h.collect()
  expect(h.questions).toHaveLength(1)
})
