/** Whether each seed and each member answers over TCP at its address, and if not, why. */
import { tryParseHostPort } from '../../base/address.js'
import { conclude, type Finding, type Trouble } from './finding.js'
import { closingTrouble } from './processes.js'
import { CLOSED, isLive, lacksDescriptors, type Scene, STALLED, type Visit } from './visit.js'

/** Why a node gave no answer over TCP, by the words of the failed exchange, and what to do. */
const CAUSES: readonly (readonly [RegExp, (at: string, cluster: string) => string])[] = [
  [/EMFILE|ENFILE/, () => "this command has no file descriptors left: raise 'ulimit -n' here"],
  [
    /ECONNREFUSED/,
    (at) => `nothing listens at ${at}: start the node there, or correct the address; a node listens where 'bind' says`,
  ],
  [
    /no connection within|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH/,
    (at) => `no way to ${at} over TCP: check that the machine runs, and allow TCP and UDP to this port in firewalls`,
  ],
  [
    /another 'cluster'/,
    (at, cluster) =>
      `the node at ${at} is not of the cluster '${cluster}', or this is no gossip port: 'cluster' (SHOAL_CLUSTER) must be the same everywhere`,
  ],
  [
    /the peer encrypts/,
    (at) => `the node at ${at} has keys, and here are none: set SHOAL_KEYS to the keys of the cluster`,
  ],
  [
    /does not encrypt/,
    (at) => `the node at ${at} has no keys, and here are some: 'keys' (SHOAL_KEYS) must be the same everywhere`,
  ],
  [/none of the keys/, (at) => `the node at ${at} has other keys: 'keys' (SHOAL_KEYS) must share one everywhere`],
  [
    STALLED,
    (at) => `the process at ${at} takes connections and answers nothing: its event loop stands still, or it is stopped`,
  ],
]

function causeOf(error: string, at: string, cluster: string): string {
  return CAUSES.find(([pattern]) => pattern.test(error))?.[1](at, cluster) ?? `${at}: ${error}`
}

export function seedFindings({ visits }: Scene, cluster: string): Finding[] {
  const troubles = visits.flatMap((visit) => {
    const { seed, address, error } = visit
    if (seed === undefined || error === undefined) return []
    const cause = lacksDescriptors(visit) ? closingTrouble(`the node at ${address}`) : causeOf(error, address, cluster)
    const text = address === '' ? `${seed}: ${error}` : `${seed === address ? '' : `${seed}: `}${cause}`
    return [{ text, doubt: `seed ${seed}` }]
  })
  return conclude('seeds', troubles, 'each answers')
}

export function addressFindings({ visits, members, vanished }: Scene, cluster: string): Finding[] {
  const isFar = visits.some(({ address, error }) => error === undefined && !isLoopback(address))
  const lost = visits
    .filter((visit) => !(isFar && isLoopback(visit.address)) && !lacksDescriptors(visit))
    .filter(({ address }) => !vanished.some((member) => member.address === address))
    .flatMap((visit) => lostTrouble(visit, members, cluster) ?? [])
  const loops = [...members.values(), ...visits.flatMap(({ listed }) => listed ?? [])].filter(
    (member) => isFar && isLive(member) && isLoopback(member.address),
  )
  const texts = loops.map(
    ({ name, address }) =>
      `'${name}' tells others ${address}, a loopback address, which leads them to themselves: set its option 'advertise', or 'bind' to 0.0.0.0`,
  )
  return conclude(
    'addresses',
    [...lost, ...[...new Set(texts)].map((text) => ({ text }))],
    'each node answers where it says that it is',
  )
}

function lostTrouble(
  { listed, error, address }: Visit,
  members: Scene['members'],
  cluster: string,
): Trouble | undefined {
  if (listed === undefined || error === undefined) return undefined
  const member = members.get(listed.name) ?? listed
  const { name, state } = member
  const cause = causeOf(error, address, cluster)
  if (STALLED.test(error)) return { text: `'${name}' is ${state}: ${cause}`, doubt: name }
  if (!isLive(member) || member.address !== address) return undefined
  // The other members have let it in, so its 'cluster' is theirs.
  const text = CLOSED.test(error)
    ? `'${name}' closes each connection from here at once: it has no file descriptors left, or its option 'allow' leaves this machine out`
    : `'${name}' tells others ${address}, but from here ${cause}. If it runs, set its option 'advertise' to an address that others reach`
  return { text, doubt: name }
}

function isLoopback(address: string): boolean {
  const host = tryParseHostPort(address)?.host ?? ''
  return host.startsWith('127.') || host === '::1'
}
