/** Temporal values in the codec, and in calls and events in virtual time. */
import { Readable } from 'node:stream'
import { runInNewContext } from 'node:vm'
import { ExtData, encode } from '@msgpack/msgpack'
import * as fc from 'fast-check'
import { Temporal } from 'temporal-polyfill'
import { Temporal as Polyfill } from 'temporal-polyfill/implementation'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { defineService, method, stream } from '../../../../src/index.ts'
import { ApplicationTypes } from '../../../../src/rpc/codec/application-types.ts'
import { MsgpackCodec, PayloadError, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { Extension } from '../../../../src/rpc/codec/extensions.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import {
  describeTemporal,
  TEMPORAL_KINDS,
  TEMPORAL_TEXTS,
  temporalValue,
} from '../../../support/rpc/temporal-values.ts'
import { TEST_SEED } from '../../../support/suite-size.ts'

const DAY = TEMPORAL_TEXTS.PlainDate
const day = Temporal.PlainDate.from(DAY)
const typed = (name: string, data: unknown) => encode(new ExtData(Extension.applicationType, encode([name, data])))

describe.each(Object.entries({ PlainCodec, MsgpackCodec }))('Temporal values in %s', (_name, Codec) => {
  const codec = new Codec()
  const copy = (value: unknown) => codec.decode(codec.encode(value, 'value'))

  it(`keep their class and their value (SEED=${TEST_SEED})`, async () => {
    const isKept = (value: object): void => {
      expect(describeTemporal(copy(value))).toBe(describeTemporal(value))
    }
    await fc.assert(fc.property(temporalValue, isKept), { seed: TEST_SEED, numRuns: 200 })
  })

  it.each(TEMPORAL_KINDS)('are sent as an application type with the text of toJSON: %s', (kind) => {
    const text = TEMPORAL_TEXTS[kind]
    expect([...codec.encode(Temporal[kind].from(text), 'value')]).toEqual([...typed(`Temporal.${kind}`, text)])
  })

  it('keep the fields of a duration that its text adds up', () => {
    const duration = Temporal.Duration.from({ minutes: 1, milliseconds: 1_500 })
    expect([...codec.encode(duration, 'value')]).toEqual([...typed('Temporal.Duration 0 1500 0 0', 'PT1M1.5S')])
    expect(copy(duration)).toMatchObject({ minutes: 1, seconds: 0, milliseconds: 1_500 })
  })

  it('keep the instant of a historical offset, and of an offset that the rules of this node do not give', () => {
    const historical = Temporal.ZonedDateTime.from('1960-01-01T00:00[Africa/Monrovia]')
    expect(copy(historical)).toHaveProperty('epochNanoseconds', historical.epochNanoseconds)
    const received = codec.decode(typed('Temporal.ZonedDateTime', '2030-07-01T12:00:00+01:00[Europe/Berlin]'))
    expect(String(received)).toBe('2030-07-01T13:00:00+02:00[Europe/Berlin]')
  })

  it.each<[string, unknown]>([
    ['a subclass', new (class Holiday extends Temporal.PlainDate {})(2030, 1, 31)],
    ['a polyfill', Polyfill.PlainDate.from(DAY)],
    ['another realm', runInNewContext(`Temporal.PlainDate.from('${DAY}')`)],
  ])('of %s arrive with the built-in class', (_what, value) => {
    expect(describeTemporal(value)).toMatch('not a built-in')
    expect(describeTemporal(copy(value))).toBe(`PlainDate ${DAY}`)
  })

  it('of a subclass that overrides toJSON arrive as its result', () => {
    class Birthday extends Temporal.PlainDate {
      override toJSON(): string {
        return 'in January'
      }
    }
    expect(copy(new Birthday(2030, 1, 31))).toBe('in January')
  })

  it('arrive as text without a global Temporal, and use a polyfill that is installed later', () => {
    onTestFinished(() => void vi.unstubAllGlobals())
    vi.stubGlobal('Temporal', undefined)
    expect(copy(day)).toBe(DAY)
    vi.stubGlobal('Temporal', Polyfill)
    expect(copy(day)).toBeInstanceOf(Polyfill.PlainDate)
  })

  it('of a registered class keep the registered name and function', () => {
    const types = new ApplicationTypes({ Day: { class: Temporal.PlainDate, from: (text: string) => `from ${text}` } })
    const registered = new Codec({ types })
    expect([...registered.encode(day, 'value')]).toEqual([...typed('Day', DAY)])
    expect(registered.decode(typed('Day', DAY))).toBe(`from ${DAY}`)
    expect(describeTemporal(registered.decode(codec.encode(day, 'value')))).toBe(`PlainDate ${DAY}`)
  })

  it('cause no warning if another class is registered under the name of their class', () => {
    const onFault = vi.fn()
    const types = new ApplicationTypes({ PlainDate: { class: Polyfill.PlainDate, from: String } }, onFault)
    expect(describeTemporal(codec.decode(new Codec({ types }).encode(day, 'value')))).toBe(`PlainDate ${DAY}`)
    expect(onFault).not.toHaveBeenCalled()
  })

  it.each<[string, unknown]>([
    ['Temporal.PlainDate', '2030-02-31'],
    ['Temporal.PlainDate', { year: 2030, month: 1, day: 31 }],
    ['Temporal.Instant', ''],
    ['Temporal.ZonedDateTime', '2030-01-01T00:00+01:00[Mars/Olympus]'],
    ['Temporal.Duration 0 x 0 0', 'PT1.5S'],
    ['Temporal.Duration 0', 'PT1.5S'],
  ])('are refused like other malformed payloads: %s %j', (name, data) => {
    const decode = () => codec.decode(typed(name, data))
    expect(decode).toThrow(PayloadError)
    expect(decode).toThrow(`malformed ${name.split(' ')[0]}: `)
  })

  it('are not looked up under other names of the namespace', () => {
    expect(['Temporal.Now', 'Temporal.constructor'].map((name) => codec.decode(typed(name, DAY)))).toEqual([DAY, DAY])
  })
})

describe.each(['local', 'remote'])('a Temporal value in a %s call', (placement) => {
  const Day = z.instanceof(Temporal.PlainDate)
  const Calendar = defineService(
    'calendar',
    { version: '1.0.0', errors: { CLOSED: z.object({ until: Day }) } },
    {
      next: method({ input: Day, output: z.object({ next: Day }) }),
      book: method({ input: Day }),
      days: stream({ input: Day, output: Day }),
    },
  )

  async function start() {
    const net = createTestNetwork({ latencyMs: 1 })
    onTestFinished(() => net.close())
    const provider = await net.node()
    const caller = placement === 'local' ? provider : await net.node()
    const events: unknown[] = []
    await net.run(provider.subscribe('calendar.closed', (data) => void events.push(data)))
    await net.run(
      provider.provide(Calendar, {
        next: (given) => ({ next: given.add({ days: 1 }) }),
        book(until) {
          throw Calendar.errors.CLOSED({ until })
        },
        async *days(first) {
          yield first
        },
      }),
    )
    await net.settled()
    return { net, caller, events, calendar: caller.stub(Calendar) }
  }

  it('keeps its class in arguments, results, stream items, typed errors and events', async () => {
    const { net, caller, events, calendar } = await start()
    const { next } = await net.run(calendar.next(day.subtract({ days: 1 })))
    const items = await net.run(Readable.from(calendar.days(day)).toArray())
    const error = await net.run(calendar.book(day).catch((thrown) => thrown))
    await net.run(caller.publish('calendar.closed', day))
    await net.advance(10)
    expect([next, ...items, error.remote.data.until, ...events].map(describeTemporal)).toEqual(
      Array(4).fill(`PlainDate ${DAY}`),
    )
  })

  it('fails only its own call if its text is malformed', async () => {
    const { net, calendar } = await start()
    const malformed = { [Symbol.toStringTag]: 'Temporal.PlainDate', toJSON: () => '2030-02-31' }
    const [refused, served] = await net.run(Promise.allSettled([calendar.next(malformed as never), calendar.next(day)]))
    const message = expect.stringContaining('malformed Temporal.PlainDate')
    expect(refused).toMatchObject({ reason: { code: 'INVALID_ARGUMENT', executed: 'no', message } })
    expect(served.status).toBe('fulfilled')
  })
})
