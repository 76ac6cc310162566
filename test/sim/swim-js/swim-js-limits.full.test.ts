/** Checks what `docs/dependencies.md` says about swim-js, and runs the failure scenarios on `shoal/swim` too. */
import { describe, expect, it } from 'vitest'
import { hostOf, type SwimProcess, SwimWorld } from '../../support/add-ons/swim-world.ts'

/** The message types of swim-js. */
const PING = 10
const UPDATE = 14

/** Sends one datagram to node 1, from a simulated host that is not a member. */
async function sendFromOutside(world: SwimWorld, type: number, body: unknown): Promise<void> {
  const { host } = world.create(99)
  const bytes = Buffer.concat([Buffer.of(type), Buffer.from(JSON.stringify(body))])
  host.bindDatagrams({ host: host.address, port: 1 }).send(bytes, 11_001, '127.7.0.1')
  await world.time.advance(10)
}

function deathsSeenBy(nodes: readonly SwimProcess[]): number {
  return nodes.flatMap(({ events }) => events).filter(({ event, state }) => event === 'change' && state === 2).length
}

describe.each([
  { library: 'swim-js', isAffected: true },
  { library: 'shoal', isAffected: false },
] as const)('$library', ({ library, isAffected }) => {
  it(`${isAffected ? 'throws an uncaught exception for' : 'drops'} a ping whose body is null`, async () => {
    const world = new SwimWorld(library)
    const [{ uncaught, swim }] = await world.cluster(2)
    await sendFromOutside(world, PING, null)
    expect(uncaught).toEqual(isAffected ? [expect.any(TypeError)] : [])
    expect(swim.members()).toHaveLength(1)
  })

  it(`${isAffected ? 'stays split' : 'becomes one cluster'} after a network partition ends`, async () => {
    const world = new SwimWorld(library)
    const nodes = await world.cluster(4)
    const sizes = (): number[] => nodes.map(({ swim }) => swim.members(true).length)
    world.links.partition([new Set(nodes.slice(0, 2).map(({ host }) => host.address))])
    expect(await world.time.until(() => sizes().every((size) => size === 2), 60_000)).toBe(true)
    await world.time.advance(1_000)
    world.links.heal()
    await world.time.until(() => sizes().every((size) => size === 4), 60_000)
    expect(sizes()).toEqual(Array(4).fill(isAffected ? 2 : 4))
  })

  it(`declares ${isAffected ? 'a' : 'no'} healthy node dead under 10% packet loss`, async () => {
    const world = new SwimWorld(library)
    const nodes = await world.cluster(5)
    world.links.conditions.loss = 0.1
    await world.time.advance(10_000)
    expect(deathsSeenBy(nodes) > 0).toBe(isAffected)
  })

  it(`${isAffected ? 'declares' : 'does not declare'} a node dead whose event loop is blocked for 400 ms`, async () => {
    const world = new SwimWorld(library)
    const nodes = await world.cluster(3)
    nodes[0].host.loop.freeze()
    await world.time.advance(400)
    nodes[0].host.loop.thaw()
    await world.time.advance(1_000)
    expect(deathsSeenBy(nodes) > 0).toBe(isAffected)
  })
})

it('swim-js accepts a member that any sender reports', async () => {
  const world = new SwimWorld('swim-js')
  const [{ swim }] = await world.cluster(2)
  await sendFromOutside(world, UPDATE, { host: hostOf(3), state: 0, incarnation: 0 })
  expect(swim.members().map(({ host }) => host)).toEqual([hostOf(2), hostOf(3)])
})

it('swim-js does not spread metadata that is larger than one packet', async () => {
  const world = new SwimWorld('swim-js')
  const [a, b] = await world.cluster(2)
  b.swim.updateMeta('x'.repeat(512))
  await world.time.advance(2_000)
  expect(a.swim.members().map(({ meta }) => meta)).toEqual([{ number: 2 }])
})

it('swim-js cannot read the port of an IPv6 address', () => {
  const { swim } = new SwimWorld('swim-js').create(1, { local: { host: '[::1]:11000' }, udp: { type: 'udp6' } })
  expect(swim).toHaveProperty('net.udp.port', Number.NaN)
})
