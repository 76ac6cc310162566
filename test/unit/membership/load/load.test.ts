/** How load control distinguishes a slow processor from packet loss. */
import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { SwimHarness } from '../../../support/membership/swim-harness.ts'

const TAGS = { _b: '0'.repeat(20) }

it.each([
  { timerLateMs: 0, isThrottled: false },
  { timerLateMs: 10, isThrottled: true },
])(
  'a late join reply keeps gossip throttled only if a late timer confirms it (timer $timerLateMs ms late)',
  ({ timerLateMs, isThrottled }) => {
    const h = new SwimHarness({ tags: TAGS, isNew: true })
    const names = Array.from({ length: 12 }, (_, index) => `n${index}`)
    for (const name of names) h.answering.add(name)
    h.swim.join(h.address('n0'), h.now)
    h.collect()
    h.advance(1_000)
    const nodes = names.map((name) => h.pushNode(name, WIRE_STATE.alive, 1, encodeTags(TAGS)))
    h.answer(h.exchanges[0]!, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
    h.now = h.swim.nextDeadline() + timerLateMs
    h.receive('n0', h.alive('n0', 1, { meta: encodeTags(TAGS) }))
    h.advance(2_000)
    h.clear()

    h.swim.updateMeta(encodeTags({ ...TAGS, role: 'new' }), h.now)
    h.collect()
    // Without throttling, the update is pushed at once instead of waiting for the gossip interval.
    expect(h.sent('alive').length === 0).toBe(isThrottled)
  },
)
