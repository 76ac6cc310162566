/** Tests which membership events a node records as crashes. */
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/base/clock.js'
import { type MemberEvent, TAG_BOOT_ID } from '../../../../src/membership/index.js'
import { DeathLog } from '../../../../src/node/diagnostics/death-log.js'

const STATES = { join: 'alive', dead: 'dead', leave: 'left' }

it.each([
  ['keeps the crash of a process that its successor at another address declares left', ['join', 'dead', 'leave'], 1],
  ['forgets the crash of a process that comes back', ['join', 'dead', 'join'], 0],
] as const)('%s', (_, types, count) => {
  const log = new DeathLog({
    clock: systemClock,
    registry: { countInstances: () => 0 },
    membership: { members: () => [] },
  })
  for (const type of types) {
    const member = { name: 'api', state: STATES[type], tags: { [TAG_BOOT_ID]: '01' } }
    log.handleMember({ type, member } as unknown as MemberEvent)
  }
  expect(log.crashes()).toHaveLength(count)
})
