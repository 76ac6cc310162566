/** A Temporal value that the caller replaces after a call or a `publish` does not reach the receiver. */
import { Temporal } from 'temporal-polyfill'
import { expect, it } from 'vitest'
import { trySnapshot } from '../../../../src/events/data-snapshot.ts'
import { PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { SerializedArguments } from '../../../../src/rpc/codec/serialized-arguments.ts'

const codec = new PlainCodec()
const day = (number: number) => new Temporal.PlainDate(2030, 1, number)

it('the snapshot of an event has the Temporal value that was published', () => {
  const data = { due: day(1) }
  const sent = new SerializedArguments(codec, ['due', data], false)
  const snapshot = trySnapshot({ rpc: { codec }, hasOutgoingMiddleware: false }, data, sent)
  data.due = day(2)
  expect(JSON.stringify(snapshot?.())).toBe('{"due":"2030-01-01"}')
})

it('late outgoing middleware gets the Temporal value that the call had', () => {
  const input = { due: new (Reflect.get(globalThis, 'Temporal').PlainDate)(2030, 1, 1) }
  const sent = new SerializedArguments(codec, [input], false)
  sent.remember([input])
  input.due = input.due.add({ days: 1 })
  expect(JSON.stringify(sent.asRemembered([input]))).toBe('[{"due":"2030-01-01"}]')
})
