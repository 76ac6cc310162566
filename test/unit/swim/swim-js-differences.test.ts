/** Shows each difference that the migration guide lists, by running one program on swim-js and on `shoal/swim`. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { hostOf, SwimWorld } from '../../support/add-ons/swim-world.ts'

const GUIDE = ['docs/guide/from-swim-js.md', 'docs/reference/adapters.md']
  .map((page) => readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8'))
  .join('\n')

/** `quote` is the text of the guide that describes the difference. */
function differs(quote: string, program: (world: SwimWorld) => unknown, results: { swimJs: unknown; shoal: unknown }) {
  it(`shoal/swim differs from swim-js as the guide says: ${quote}`, async () => {
    const swimJs = await program(new SwimWorld('swim-js'))
    const shoal = await program(new SwimWorld('shoal'))
    expect({ swimJs, shoal }).toEqual(results)
    expect(GUIDE).toContain(quote)
  })
}

differs(
  '`leave()` notifies the other members',
  async (world) => {
    const [a, b] = await world.cluster(2)
    b.swim.leave()
    await world.time.advance(50)
    return a.swim.members().length
  },
  { swimJs: 1, shoal: 0 },
)

differs(
  'A crashed member can become faulty without being suspect first',
  async (world) => {
    const [a, b] = await world.cluster(2)
    world.crash(b)
    await world.time.advance(2_000)
    return a.events.filter(({ event }) => event === 'update').map(({ state }) => state)
  },
  { swimJs: [1, 2], shoal: [2] },
)

differs(
  'keeps trying the hosts that you passed to `bootstrap`',
  async (world) => {
    const { swim } = world.create(2)
    await world.outcomes((callback) => swim.bootstrap([hostOf(1)], callback))
    world.create(1).swim.bootstrap([])
    await world.time.advance(10_000)
    return swim.members().length
  },
  { swimJs: 0, shoal: 1 },
)

differs(
  'A restarted node keeps its own metadata',
  async (world) => {
    const [a, b] = await world.cluster(2)
    b.swim.updateMeta('old')
    await world.time.advance(1_000)
    world.crash(b)
    await world.time.advance(2_000)
    world.create(2, { local: { meta: 'new' } }).swim.bootstrap([hostOf(1)])
    await world.time.advance(1_000)
    return a.swim.members().map(({ meta }) => meta)
  },
  { swimJs: ['old'], shoal: ['new'] },
)

differs(
  'All members accept a restarted node',
  async (world) => {
    const [a, b] = await world.cluster(2)
    world.crash(b)
    await world.time.advance(2_000)
    await world.outcomes((callback) => world.create(3).swim.bootstrap([hostOf(1)], callback))
    await world.outcomes((callback) => world.create(2).swim.bootstrap([hostOf(3)], callback), 5_000)
    return a.swim.members(false, true).find(({ host }) => host === hostOf(2))?.state
  },
  { swimJs: 2, shoal: 0 },
)

differs(
  'emits no `update` about itself when it refutes',
  async (world) => {
    const [, b] = await world.cluster(2)
    world.crash(b)
    await world.time.advance(2_000)
    const { swim, events } = world.create(2)
    await world.outcomes((callback) => swim.bootstrap([hostOf(1)], callback))
    return events.some(({ host }) => host === hostOf(2))
  },
  { swimJs: true, shoal: false },
)

differs(
  'starts with an empty member list',
  async (world) => {
    const [, { swim, events }] = await world.cluster(2)
    swim.leave()
    await world.time.advance(2_000)
    await world.outcomes((callback) => swim.bootstrap([hostOf(1)], callback))
    return events.filter(({ event }) => event === 'change').map(({ host }) => host)
  },
  { swimJs: [], shoal: [hostOf(1)] },
)

differs(
  'only for the last of several calls in a row, and only if the metadata has changed',
  async (world) => {
    const [{ swim, events }] = await world.cluster(2)
    for (const meta of ['first', 'last']) swim.updateMeta(meta)
    await world.time.advance(100)
    swim.updateMeta('last')
    await world.time.advance(100)
    return events.map(({ meta }) => meta)
  },
  { swimJs: ['first', 'last', 'last'], shoal: ['last'] },
)

differs(
  'Callbacks and events are always asynchronous',
  async (world) => {
    const [{ swim, events }] = await world.cluster(2)
    let calls = 0
    swim.bootstrap([], () => calls++)
    swim.join([], () => calls++)
    swim.updateMeta('new')
    return { calls, events: events.length }
  },
  { swimJs: { calls: 2, events: 1 }, shoal: { calls: 0, events: 0 } },
)

differs(
  '`state` is `started` as soon as you call `bootstrap`',
  (world) => {
    const { swim } = world.create(1)
    swim.bootstrap([])
    return swim.state
  },
  { swimJs: 'stopped', shoal: 'started' },
)

differs(
  'A port that is in use causes a `ListenFailedError`',
  async (world) => {
    await world.cluster(2)
    const { swim, uncaught } = world.create(1)
    return { outcomes: await world.outcomes((callback) => swim.bootstrap([], callback)), uncaught }
  },
  {
    swimJs: { outcomes: [], uncaught: [expect.objectContaining({ code: 'EADDRINUSE' })] },
    shoal: { outcomes: [{ name: 'ListenFailedError', meta: { host: hostOf(1) } }], uncaught: [] },
  },
)

differs(
  '`join` on a stopped node reports only an `InvalidStateError`',
  (world) => world.outcomes((callback) => world.create(1).swim.join([], callback)),
  {
    swimJs: [{ name: 'InvalidStateError', meta: { currect: 'stopped', expected: 'started' } }, 'ok'],
    shoal: [{ name: 'InvalidStateError', meta: { current: 'stopped', expected: 'started' } }],
  },
)

differs(
  'The values of `incarnation` and `checksum()`',
  async (world) => {
    const { swim } = world.create(1)
    await world.outcomes((callback) => swim.bootstrap([], callback))
    return swim.members(true)[0]?.incarnation
  },
  { swimJs: 0, shoal: expect.toSatisfy((incarnation) => incarnation > 0) },
)

differs(
  'Metadata such as `0`, `false` or `null` is kept',
  (world) => [0, false, null].map((meta) => world.create(1, { local: { meta } }).swim.members(true)[0]?.meta),
  { swimJs: [undefined, undefined, undefined], shoal: [0, false, null] },
)

differs(
  'An option of `0` does not select the default',
  (world) => world.outcomes((callback) => world.create(1, { joinTimeout: 0 }).swim.bootstrap([hostOf(2)], callback)),
  {
    swimJs: [{ name: 'JoinFailedError', meta: expect.objectContaining({ timeout: 300 }) }],
    shoal: [{ name: 'JoinFailedError', meta: expect.objectContaining({ timeout: 0 }) }],
  },
)

differs(
  '`Swim.Default` and internal objects such as `swim.net` do not exist',
  (world) => {
    const { swim, Class } = world.create(1)
    return ['Default' in Class, 'net' in swim]
  },
  { swimJs: [true, true], shoal: [false, false] },
)

it('shoal/swim has the methods, constants and error classes of swim-js', () => {
  const original = new SwimWorld('swim-js').create(1).Class
  const replacement = new SwimWorld('shoal').create(1).Class
  expect(Object.getOwnPropertyNames(replacement.prototype)).toEqual(
    expect.arrayContaining(Object.keys(original.prototype)),
  )
  expect([replacement.EventType, replacement.State]).toEqual([original.EventType, original.State])
  expect(Object.keys(replacement.Error)).toEqual(Object.keys(original.Error))
})
