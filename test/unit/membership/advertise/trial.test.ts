/** Which evidence moves an automatically chosen address. */
import { expect, it } from 'vitest'
import { HostHistory } from '../../../../src/membership/advertise/host-history.js'
import { AddressTrial } from '../../../../src/membership/advertise/trial.js'
import type { Member } from '../../../../src/membership/core/member.js'

const [PUBLIC, PRIVATE] = ['198.51.100.1', '10.0.0.1']

interface Peer extends Partial<Member> {
  readonly host: string
  readonly answers?: 'tcp' | 'pings'
  readonly diesEarly?: boolean
  readonly isHostDown?: boolean
}

/** Returns the address that a node at `PUBLIC` advertises after it has joined through `seed`. */
async function addressAmong(list: readonly Peer[], tests = 3, seed = '10.0.0.2'): Promise<string> {
  let peers = list.map((peer) => ({ state: 'alive', ...peer, name: peer.host, address: `${peer.host}:7946` }))
  const answerOf = (name: string): Peer['answers'] => list.find(({ host }) => host === name)?.answers
  const trial = new AddressTrial({
    peers: () => peers as Member[],
    hasAnswered: (name) => answerOf(name) !== undefined,
    pingAny: async (members) => members().some(({ name }) => answerOf(name) === 'pings'),
    rejoin: async () => !list.some(({ isHostDown }) => isHostDown),
    routedAddress: async (own, hosts) => {
      const sources = hosts.map((host) => (host.startsWith('10.') ? PRIVATE : PUBLIC))
      return sources.find((source) => source === own) ?? sources[0]
    },
  })
  const history = new HostHistory()
  history.handleAddresses([PUBLIC, PRIVATE])
  trial.handleJoin(PUBLIC, { host: seed, port: 7_946 })
  for (let test = 1; test < tests; test++) {
    await trial.judge(PUBLIC, history)
    peers = peers.filter(({ diesEarly }) => diesEarly !== true)
  }
  return (await trial.judge(PUBLIC, history)) ?? PUBLIC
}

const LOST: Peer = { host: '198.51.100.2', state: 'suspect' }

it.each<[string, Peer[]]>([
  ['no member has ever answered', [LOST]],
  ['the suspect is declared dead before the last test', [{ ...LOST, diesEarly: true }, { host: PUBLIC }]],
  ['only a member on the same host answers', [LOST, { host: PUBLIC, answers: 'pings' }]],
  ['a member on the other network answers only over TCP', [LOST, { host: '10.0.0.3', answers: 'tcp' }]],
])('a node moves if %s', async (_when, peers) => {
  expect(await addressAmong(peers)).toBe(PRIVATE)
})

it.each<[string, Peer[]]>([
  ['it is alone', []],
  ['its only seed has died', [{ ...LOST, isHostDown: true }, { host: PUBLIC }]],
  ['the failure detector has no verdict yet', [{ host: LOST.host }]],
  ['the unresponsive member is busy', [{ ...LOST, busy: true }]],
  ['a member on its own network answers over TCP', [LOST, { host: '198.51.100.3', answers: 'tcp' }]],
  ['a member on the other network answers its ping', [LOST, { host: '10.0.0.3', answers: 'pings' }]],
])('a node keeps its address if %s', async (_when, peers) => {
  expect(await addressAmong(peers)).toBe(PUBLIC)
})

it('a node keeps its address through a short outage after its join', async () => {
  expect(await addressAmong([LOST], 2)).toBe(PUBLIC)
})

it.each([PUBLIC, '198.51.100.2'])('a member on another network does not move a node whose seed is %s', async (seed) => {
  expect(await addressAmong([{ host: '10.0.0.3', answers: 'tcp' }], 3, seed)).toBe(PUBLIC)
})
