/** A node stops a service and provides another version while a call to the first version is on its way. */
import { expect, it } from 'vitest'
import { defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

function refunds(version: string, idempotent: boolean, versions: 'any' | 'compatible' = 'any') {
  return defineService('refunds', { version, versions }, { refund: method<[], string>({ idempotent }) })
}

const REFUSED = expect.objectContaining({ code: 'NOT_PROVIDED', executed: 'no' })

it.each([
  [
    "refuses a 'compatible' call if it is older",
    refunds('1.1.0', false, 'compatible'),
    refunds('1.0.0', false),
    REFUSED,
  ],
  ['refuses a repeatable call if it is not idempotent', refunds('1.0.0', true), refunds('1.0.1', false), REFUSED],
  ['runs a call that it fits', refunds('1.1.0', true, 'compatible'), refunds('1.2.0', true), 'replacement'],
  ['runs a call that needs no version', refunds('1.1.0', false), refunds('1.0.0', false), 'replacement'],
])('the replacement %s', async (_name, first, second, expected) => {
  await using net = createTestNetwork({ seed: 1, latencyMs: 5 })
  const [provider, caller] = [await net.node(), await net.node()]
  const registration = await provider.provide(first, { refund: () => 'first' })
  await net.settled()
  const answer = caller.callCb(first, 'refund', []).catch((error: unknown) => error)
  await registration.stop()
  await provider.provide(second, { refund: () => 'replacement' })
  expect(await net.run(answer)).toEqual(expected)
})
