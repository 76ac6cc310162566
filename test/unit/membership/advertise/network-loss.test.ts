/** The address that a node advertises after its host has lost or changed its network. Runs in virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { AddressMonitor } from '../../../../src/membership/advertise/monitor.ts'
import { faultOf } from '../../../../src/membership/fault.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

const [LOOPBACK, HOME, OFFICE, BRIDGE] = ['127.0.0.1', '192.168.1.20', '10.0.0.20', '172.17.0.1']

let pace: VirtualTime
let monitor: AddressMonitor
let advertised: string
let addresses: string[]
let defaultAddress: string | undefined
let peers: string[]
let seeds: string[]
let faults: string[]

beforeEach(async () => {
  pace = new VirtualTime()
  advertised = HOME
  peers = [HOME, BRIDGE, LOOPBACK]
  seeds = [LOOPBACK]
  faults = []
  addresses = [LOOPBACK, BRIDGE, HOME]
  monitor = new AddressMonitor({
    clock: pace.clock,
    advertised: () => ({ host: advertised, port: 7_946 }),
    follows: true,
    peers: () => peers,
    seeds: () => seeds,
    isAnswered: () => true,
    judge: async () => undefined,
    localAddresses: () => addresses,
    tryAddressTowards: async () => undefined,
    tryDefaultAddress: async () => defaultAddress,
    onMoved: (host) => {
      advertised = host
    },
    afterMove: () => {},
    onNotice: (notice) => faults.push(faultOf(notice)?.message ?? ''),
  })
  await pace.advance(10_000)
})
afterEach(() => {
  monitor.close()
  pace.close()
})

/** Gives the host this network address, or none, and returns the address that the node advertises a minute later. */
async function connect(address: string | undefined, hasDefaultRoute = true): Promise<string> {
  addresses = [LOOPBACK, BRIDGE, ...(address === undefined ? [] : [address])]
  defaultAddress = hasDefaultRoute ? address : undefined
  await pace.advance(60_000)
  return advertised
}

it('a cluster on one host uses the loopback address while the host has no network', async () => {
  expect([await connect(undefined), await connect(OFFICE)]).toEqual([LOOPBACK, OFFICE])
  expect(faults).toEqual([
    `this machine no longer has the address ${HOME}:7946: this node now advertises ${LOOPBACK}:7946`,
    `this node has found its address: it now advertises ${OFFICE}:7946`,
  ])
})

it('a cluster on one host moves straight to the address of a new network', async () => {
  expect([await connect(OFFICE), faults.length]).toEqual([OFFICE, 1])
})

it('a node returns to its previous address in a network without a default route', async () => {
  expect([await connect(undefined), await connect(HOME, false)]).toEqual([LOOPBACK, HOME])
})

it('a node that has met another host keeps its address, and reports each outage once', async () => {
  peers = ['192.168.1.30']
  await connect(HOME)
  peers = [] // The other host has been declared dead.
  expect([await connect(undefined), await connect(HOME), await connect(undefined)]).toEqual([HOME, HOME, HOME])
  expect(faults).toEqual(Array(2).fill(expect.stringContaining('has no route to the members or seeds on other hosts')))
})

it('a node without peers keeps its address if it has a seed on another host', async () => {
  peers = []
  seeds = [HOME, '192.168.1.30']
  expect([await connect(undefined), await connect(HOME)]).toEqual([HOME, HOME])
})

it('a node without peers returns from a second interface when its own interface is up again', async () => {
  peers = []
  addresses = [LOOPBACK, BRIDGE]
  defaultAddress = BRIDGE
  await pace.advance(60_000)
  expect([advertised, await connect(HOME)]).toEqual([BRIDGE, HOME])
})

it('a node without peers returns to its address even if another interface was up first', async () => {
  peers = []
  await connect(undefined)
  defaultAddress = BRIDGE
  await pace.advance(60_000)
  expect([advertised, await connect(HOME)]).toEqual([BRIDGE, HOME])
})

it('a node without peers leaves the loopback address within 250 ms, because other hosts may be about to join', async () => {
  peers = []
  expect(await connect(undefined)).toBe(LOOPBACK)
  addresses = [LOOPBACK, HOME]
  await pace.advance(250)
  expect(advertised).toBe(HOME)
})

it('a node keeps its address while the interfaces cannot be read', async () => {
  addresses = []
  await pace.advance(60_000)
  expect([advertised, faults]).toEqual([HOME, []])
})
