import { expect, it } from 'vitest'
import { SerfGuest } from '../../../../src/membership/serf/serf-guest.ts'
import { encodeSerfIntent, tryDecodeSerfIntent } from '../../../../src/membership/serf/serf-messages.ts'
import { SerfRelay } from '../../../../src/membership/serf/serf-relay.ts'

function guest(): { readonly serf: SerfGuest; readonly announced: string[] } {
  const announced: string[] = []
  const announce = (bytes: Uint8Array): void => {
    const intent = tryDecodeSerfIntent(bytes)
    if (intent !== undefined && 'kind' in intent) announced.push(`${intent.kind} ${intent.node} ${intent.time}`)
  }
  const ignore = (): void => undefined
  const serf = new SerfGuest({
    name: 'me',
    announce,
    relay: ignore,
    forwardResponse: ignore,
    requestState: ignore,
    leadMs: 400,
  })
  return { serf, announced }
}

it('a node that rejoins announces a join with a later Lamport time, and can leave again', () => {
  const { serf, announced } = guest()
  serf.leave(5_000, 0)
  expect([serf.takeLeave(200), serf.takeLeave(399), serf.takeLeave(400), serf.takeLeave(401)]).toEqual([
    false,
    false,
    true,
    false,
  ])
  serf.rejoin(1_000)
  serf.leave(5_000, 2_000)
  expect(serf.nextDeadline()).toBe(2_200)
  expect(announced).toEqual(['leave me 1', 'leave me 2', 'join me 3', 'leave me 4'])
})

it('the intent still precedes the leave if the process was blocked for the whole lead time', () => {
  const { serf } = guest()
  serf.leave(5_000, 0)
  expect([serf.takeLeave(1_000), serf.takeLeave(1_199), serf.takeLeave(1_200)]).toEqual([false, false, true])
})

it('a node refutes a leave intent about itself only after it has rejoined', () => {
  const { serf, announced } = guest()
  serf.leave(0, 0)
  serf.handleMessage(encodeSerfIntent({ kind: 'leave', time: 9, node: 'me' }), 10)
  expect(announced).toEqual([])
  serf.rejoin(20)
  serf.handleMessage(encodeSerfIntent({ kind: 'leave', time: 15, node: 'me' }), 30)
  expect(announced).toEqual(['join me 10', 'join me 16'])
})

it('the relay remembers only the latest 4,096 broadcasts', () => {
  const relay = new SerfRelay()
  // A user event whose body is the MessagePack map { n }.
  const event = (n: number): Uint8Array => Uint8Array.of(3, 0x81, 0xa1, 0x6e, 0xcd, n >> 8, n & 0xff)
  for (let n = 0; n <= 4_096; n++) relay.classify(event(n))
  expect(relay.classify(event(1))).toBe('seen')
  expect(relay.classify(event(0))).toHaveProperty('key')
})
