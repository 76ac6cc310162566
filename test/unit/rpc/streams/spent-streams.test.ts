/** A stream that has ended early must not look complete to a later reader. */
import { expect, it } from 'vitest'
import { markSpent, openStream, receiveArguments } from '../../../../src/rpc/streams/user-streams.ts'

it.each([false, true])('a spent stream fails when it is read (passed to an earlier call: %s)', async (wasPassed) => {
  const stream = (async function* () {})()
  if (wasPassed) receiveArguments([stream])
  markSpent(stream)
  await expect(async () => openStream(stream).next()).rejects.toThrow('closed before this call could read it')
})
