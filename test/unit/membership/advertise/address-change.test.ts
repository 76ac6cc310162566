/** A node whose address changes while it runs, or which advertises an unreachable address. Runs in virtual time. */
import { expect, it } from 'vitest'
import { AddressMonitor } from '../../../../src/membership/advertise/monitor.ts'
import type { Notice } from '../../../../src/membership/core/effects.ts'
import type { Alive, Dead, PacketMessage } from '../../../../src/membership/wire/messages.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { SwimHarness } from '../../../support/membership/swim-harness.ts'

const UNCHANGING_HOST = {
  localAddresses: () => ['127.0.0.1', '172.17.0.1', '10.0.0.9', '10.1.0.9'],
  tryDefaultAddress: async () => undefined,
  afterMove: () => {},
  judge: async () => undefined,
}

it.each(['alive', 'suspect'] as const)('a member that lists a node as %s accepts its new address at once', (held) => {
  const mover = new SwimHarness({ tags: { _b: 'boot' } })
  mover.settleWith('peer')
  const before = mover.swim.member('me')?.incarnation ?? 0
  mover.swim.moveTo(Uint8Array.of(10, 9, 9, 9), mover.now)
  mover.collect()
  const updates = mover.packets
    .flatMap(({ messages }) => messages)
    .filter((message): message is Alive | Dead => message.type === 'alive' || message.type === 'dead')
  expect(mover.swim.member('me')?.address).toBe('10.9.9.9:7946')

  const other = new SwimHarness()
  other.settleWith('mover')
  other.receive('mover', other.alive('mover', before))
  if (held === 'suspect') other.receive('judge', other.suspect('mover', before, 'judge'))
  expect(other.state('mover')).toBe(held)
  const renamed = updates.map((message) => ({
    ...message,
    node: 'mover',
    ...(message.type === 'dead' ? { from: 'mover' } : {}),
  }))
  other.receive('mover', ...(renamed as PacketMessage[]))
  expect(other.swim.member('mover')).toMatchObject({ state: 'alive', address: '10.9.9.9:7946' })
})

it('a loopback address is reported once when a remote member joins, and is not reported as blocked UDP', async () => {
  const pace = new VirtualTime()
  const notices: Notice[] = []
  const peers = ['127.0.0.1']
  const monitor = new AddressMonitor({
    ...UNCHANGING_HOST,
    clock: pace.clock,
    advertised: () => ({ host: '127.0.1.1', port: 7_946 }),
    follows: false,
    peers: () => peers,
    seeds: () => [],
    isAnswered: () => false,
    tryAddressTowards: async () => undefined,
    onMoved: () => {},
    onNotice: (notice) => notices.push(notice),
  })
  await pace.advance(60_000)
  expect(notices).toEqual([])
  peers.push('10.0.0.2')
  await pace.advance(60_000)
  expect(notices).toEqual([{ kind: 'own-address', problem: 'loopback', address: '127.0.1.1:7946', now: undefined }])
  const blocked = { kind: 'udp-blocked', member: 'b', local: '127.0.1.1:7946' } as const
  expect(monitor.explains({ ...blocked, address: '10.0.0.2:7946' })).toBe(true)
  expect(monitor.explains({ ...blocked, address: '127.0.0.1:7946' })).toBe(false)
  monitor.close()
  pace.close()
})

it('a node without peers switches to an address with a route to a seed as soon as there is one, and then keeps it', async () => {
  const pace = new VirtualTime()
  const moves: string[] = []
  let host = '172.17.0.1'
  const routes = new Map<string, string>()
  const monitor = new AddressMonitor({
    ...UNCHANGING_HOST,
    clock: pace.clock,
    advertised: () => ({ host, port: 7_946 }),
    follows: true,
    peers: () => [],
    seeds: () => ['10.0.0.2', '10.1.0.2'],
    isAnswered: () => false,
    tryAddressTowards: async ([to = '']) => routes.get(to),
    onMoved: (to) => {
      host = to
      moves.push(to)
    },
    onNotice: () => {},
  })
  await pace.advance(30_000)
  expect(moves).toEqual([])
  routes.set('10.1.0.2', '10.1.0.9')
  await pace.advance(30_000)
  routes.set('10.0.0.2', '10.0.0.9') // A second route appears, but the current one still reaches a seed.
  await pace.advance(30_000)
  expect(moves).toEqual(['10.1.0.9'])
  monitor.close()
  pace.close()
})

// A node that starts before its network is up finds only the address of Docker's bridge.
it.each([
  ['is replaced if the route to the peer uses another address', '10.0.0.9', false, '10.0.0.9:7946'],
  ['is kept if the route to the peer uses it', '172.17.0.1', false, undefined],
  ['is kept if other members answer to it', '10.0.0.9', true, undefined],
])('when UDP seems blocked, an automatically chosen address %s', async (_what, routeSource, answered, now) => {
  const pace = new VirtualTime()
  const notices: Notice[] = []
  let host = '172.17.0.1'
  const monitor = new AddressMonitor({
    ...UNCHANGING_HOST,
    clock: pace.clock,
    advertised: () => ({ host, port: 7_946 }),
    follows: true,
    peers: () => ['10.0.0.2'],
    seeds: () => [],
    isAnswered: () => answered,
    tryAddressTowards: async () => routeSource,
    onMoved: (to) => {
      host = to
    },
    onNotice: (notice) => notices.push(notice),
  })
  const blocked = { kind: 'udp-blocked', member: 'b', address: '10.0.0.2:7946', local: '172.17.0.1:7946' } as const
  if (!monitor.explains(blocked)) notices.push(blocked)
  await pace.advance(10)
  const moved = { kind: 'own-address', problem: 'elsewhere', address: '172.17.0.1:7946', now }
  expect(notices).toEqual([now === undefined ? blocked : moved])
  expect(host).toBe(now === undefined ? '172.17.0.1' : '10.0.0.9')
  monitor.close()
  pace.close()
})

it('a node moves to the address that its trial calls for, although the route to its peers uses the old one', async () => {
  const time = new VirtualTime()
  const notices: Notice[] = []
  let host = '172.17.0.1'
  const monitor = new AddressMonitor({
    ...UNCHANGING_HOST,
    clock: time.clock,
    advertised: () => ({ host, port: 7_946 }),
    follows: true,
    peers: () => ['172.17.0.2'],
    seeds: () => [],
    isAnswered: () => false,
    judge: async () => '10.0.0.9',
    tryAddressTowards: async () => '172.17.0.1',
    onMoved: (to) => {
      host = to
    },
    onNotice: (notice) => notices.push(notice),
  })
  await time.advance(30_000)
  monitor.close()
  time.close()
  expect(host).toBe('10.0.0.9')
  expect(notices).toEqual([
    { kind: 'own-address', problem: 'elsewhere', address: '172.17.0.1:7946', now: '10.0.0.9:7946' },
  ])
})
