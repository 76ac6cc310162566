/** A seed lists a dead member as alive at another address. */
import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.js'
import { type PushNodeState, WIRE_STATE } from '../../../../src/membership/wire/messages.js'
import { encodeTags } from '../../../../src/membership/wire/tags.js'
import {
  decodePushPull,
  type ExchangeEffect,
  type HarnessOptions,
  SwimHarness,
} from '../../../support/membership/swim-harness.js'

const NEW_HOST = '10.9.9.9'
const bootMeta = (boot: number): Uint8Array => encodeTags({ _b: `boot-${boot}` })

function withDeadMembers(names: string[], options: HarnessOptions = {}): SwimHarness {
  const h = new SwimHarness(options)
  for (const name of names) {
    h.receive(name, h.alive(name, 1, { meta: bootMeta(2) }))
    h.receive('accuser', h.dead(name, 1, 'accuser'))
    expect(h.state(name)).toBe('dead')
  }
  return h
}

/** Joins a seed that lists the members as restarted, and returns the exchanges that its reply causes. */
function join(h: SwimHarness, names: string[], changes: Partial<PushNodeState> = {}): ExchangeEffect[] {
  h.clear()
  h.swim.join(h.address('seed'), h.now)
  h.collect()
  const addr = Uint8Array.of(10, 9, 9, 9)
  const nodes = names.map((name) => ({ ...h.pushNode(name, WIRE_STATE.alive, 9, bootMeta(3)), addr, ...changes }))
  h.answer(h.exchanges[0]!, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
  return h.exchanges.slice(1)
}

it('the new process receives the old entry at most every 5 s, and the member stays dead', () => {
  const h = withDeadMembers(['a'])
  const exchanges = join(h, ['a'])
  expect(exchanges).toMatchObject([{ to: { host: NEW_HOST } }])
  const { nodes } = decodePushPull(exchanges[0]!.bytes)
  expect(nodes).toMatchObject([{ name: 'me' }, h.pushNode('a', WIRE_STATE.dead, 1, bootMeta(2))])
  expect(h.state('a')).toBe('dead')
  h.advance(4_999)
  expect(join(h, ['a'])).toEqual([])
  h.advance(1)
  expect(join(h, ['a'])).toHaveLength(1)
})

it('at most 32 new processes are contacted at a time', () => {
  const names = Array.from({ length: 40 }, (_, i) => `m${i}`)
  expect(join(withDeadMembers(names), names)).toHaveLength(32)
})

it.each<[string, HarnessOptions, Partial<PushNodeState>]>([
  ['it is not a shoal node', {}, { meta: EMPTY_BYTES }],
  ['it booted before the dead member', {}, { meta: bootMeta(1) }],
  ['it is dead too', {}, { state: WIRE_STATE.dead }],
  ['the allow list excludes it', { isAllowed: (host) => host !== NEW_HOST }, {}],
  ['deadNodeReclaimMs is 0', { config: { deadNodeReclaimMs: 0 } }, {}],
  ['deadNodeReclaimMs has passed', { config: { deadNodeReclaimMs: 1 } }, {}],
])('the listed process is not contacted if %s', (_condition, options, changes) => {
  const h = withDeadMembers(['a'], options)
  h.advance(1)
  expect(join(h, ['a'], changes)).toEqual([])
})
