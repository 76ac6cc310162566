import { describe, expect, it } from 'vitest'
import { isShoalError } from '../../../../src/base/errors.ts'
import { type AdmissionHooks, askAdmissionHook, type Refusal } from '../../../../src/membership/admission/hooks.ts'
import type { Question } from '../../../../src/membership/core/effects.ts'
import { faultOf } from '../../../../src/membership/fault.ts'
import { resolveAllowList } from '../../../../src/membership/net/allow-list.ts'

const question: Question = { kind: 'merge', merge: { address: 'a:1', initiator: true, members: [] } }

async function verdictOf(admitMerge: unknown): Promise<{ refusal: Refusal; failures: unknown[] }> {
  const failures: unknown[] = []
  const hooks = { admitMerge } as AdmissionHooks
  const refusal = await new Promise<Refusal>((settle) => {
    askAdmissionHook(question, { hooks, settle, failed: (hook, cause) => failures.push([hook, cause]) })
  })
  return { refusal, failures }
}

describe('an admission hook', () => {
  it.each([
    ['true', () => true, undefined],
    ['a promise of true', async () => true, undefined],
    ['false', () => false, 'admitMerge returned false'],
    ['a reason', () => 'full', 'full'],
    ['a promise of a reason', async () => 'full', 'full'],
    ['nothing', () => undefined, 'admitMerge returned neither true, false nor a reason'],
    ['an empty reason', () => '', ''],
  ])('that returns %s admits or refuses accordingly', async (_, hook, refusal) => {
    expect(await verdictOf(hook)).toEqual({ refusal, failures: [] })
  })

  it('that throws or rejects counts as a refusal, and its error is reported', async () => {
    const cause = new Error('oops')
    const thrown = () => {
      throw cause
    }
    for (const hook of [thrown, async () => thrown()]) {
      expect(await verdictOf(hook)).toEqual({
        refusal: 'the hook admitMerge failed',
        failures: [['admitMerge', cause]],
      })
    }
  })
})

describe('an allow list', () => {
  const allows = resolveAllowList(['10.0.0.0/8', '192.168.1.7', 'fd00::/8'])!

  it.each(['10.1.2.3', '192.168.1.7', 'fd00::1', '::ffff:10.1.2.3'])('allows %s', (host) => {
    expect(allows(host)).toBe(true)
  })

  it.each(['11.0.0.1', '192.168.1.8', 'fe80::1', '::ffff:11.0.0.1', '', 'name'])("blocks '%s'", (host) => {
    expect(allows(host)).toBe(false)
  })

  it('is not applied if the option is omitted', () => {
    expect(resolveAllowList(undefined)).toBeUndefined()
  })

  it.each([[['10.0.0.0/33']], [['name/8']], [['10.0.0.0/8/8']], [[]], ['10.0.0.0/8'], [[7]]])(
    'of %j is rejected as an invalid option',
    (allow) => {
      let failure: unknown
      try {
        resolveAllowList(allow as never)
      } catch (error) {
        failure = error
      }
      expect(isShoalError(failure, 'INVALID_OPTION')).toBe(true)
    },
  )
})

it('a fault has a code, a readable message and structured fields', () => {
  const fault = faultOf({ kind: 'udp-blocked', member: 'b', address: '10.0.0.2:7946', local: '10.0.0.1:7947' })
  expect(isShoalError(fault, 'UDP_BLOCKED')).toBe(true)
  expect(fault).toMatchObject({ member: 'b', peer: '10.0.0.2:7946', local: '10.0.0.1:7947' })
  expect(fault?.message).toContain('from 10.0.0.1:7947 to 10.0.0.2:7946')
  expect(faultOf({ kind: 'peer-error', peer: 'x:1', reason: 'gone' })).toMatchObject({
    code: 'PEER_ERROR',
    peer: 'x:1',
  })
  expect(faultOf({ kind: 'foreign-self', meta: new Uint8Array(), address: 'x:1' })).toBeUndefined()
})
