/** Tests which membership events a node records as crashes, and which as graceful leaves. */
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import { type MemberEvent, TAG_BOOT_ID } from '../../../../src/membership/index.ts'
import { DeathLog } from '../../../../src/node/diagnostics/death-log.ts'

const STATES = { join: 'alive', dead: 'dead', leave: 'left' }

function logOf(types: readonly (keyof typeof STATES)[]): DeathLog {
  const log = new DeathLog({
    clock: systemClock,
    registry: { countInstances: () => 0 },
    membership: { members: () => [] },
  })
  for (const type of types) {
    const member = { name: 'api', state: STATES[type], tags: { [TAG_BOOT_ID]: '01' } }
    log.handleMember({ type, member } as unknown as MemberEvent)
  }
  return log
}

it.each([
  ['keeps the crash of a process that its successor at another address declares left', ['join', 'dead', 'leave'], 1],
  ['forgets the crash of a process that comes back', ['join', 'dead', 'join'], 0],
] as const)('%s', (_, types, count) => {
  expect(logOf(types).crashes()).toHaveLength(count)
})

it('records a graceful leave, but not for a member that had already died', () => {
  expect(logOf(['join', 'leave']).leaves()).toMatchObject([{ node: 'api' }])
  expect(logOf(['join', 'dead', 'leave']).leaves()).toEqual([])
})
