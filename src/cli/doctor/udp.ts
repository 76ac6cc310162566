/** The `udp` check of `doctor` reports where UDP is blocked, and in which direction. */
import { misaddressedNames } from './addresses.ts'
import { passed } from './coverage.ts'
import { hasReportedOtherKeys, KEYS_FIX } from './faults.ts'
import { type Finding, type Problem, quoteNames, toFindings } from './finding.ts'
import type { Probe, Snapshot } from './snapshot.ts'

export function udpFindings(snapshot: Snapshot): Finding[] {
  const ok = passed(snapshot, { covers: ({ udp }) => udp === true, text: (node) => `every ${node} responds over UDP` })
  const lacksUdp = (name: string): boolean =>
    snapshot.answered.some(
      ({ own, udp, withoutUdp }) => (own?.name === name && udp === false) || withoutUdp.includes(name),
    )
  const undecrypted = snapshot.answered
    .filter(hasReportedOtherKeys)
    .flatMap(({ own }) => own?.name ?? [])
    .filter(lacksUdp)
  const text = `${quoteNames(undecrypted)} misses UDP packets, and has reported packets that it cannot decrypt (OTHER_KEYS): ${KEYS_FIX}`
  const keyProblems = undecrypted.length === 0 ? [] : [{ text, recheckKey: 'udp keys' }]
  const misaddressed = misaddressedNames(snapshot)
  const problems = udpProblems(snapshot.answered, new Set([...undecrypted, ...misaddressed]))
  return toFindings('udp', [...keyProblems, ...problems], misaddressed.length === 0 ? ok : undefined)
}

function udpProblems(answered: readonly Probe[], explained: ReadonlySet<string | undefined>): Problem[] {
  const nodes = new Map(answered.map((probe) => [probe.own?.name, probe]))
  const blocked = answered
    .flatMap(({ own, withoutUdp }) => withoutUdp.map((other) => [own?.name, other].sort()))
    .filter((pair) => !pair.some((name) => explained.has(name)))
  const pairs = new Map(blocked.map(([a, b]) => [`${a}\n${b}`, describeBlockedPair(nodes.get(a), nodes.get(b))]))
  const addresses = new Set(answered.map(({ own }) => own?.address))
  return [
    ...answered
      .filter(({ udp, own }) => udp === false && !explained.has(own?.name))
      .map((probe) => ({ text: describeNoReply(probe, addresses), recheckKey: `udp ${probe.address}` })),
    ...Array.from(pairs, ([pair, text]) => ({ text, recheckKey: `udp ${pair}` })),
  ]
}

/**
 * Describes a node that answers this command only over TCP. Packets that it received from a non-member must be from
 * this command.
 */
function describeNoReply({ own, address, udpSources }: Probe, members: ReadonlySet<string | undefined>): string {
  if (udpSources?.some((from) => !members.has(from)))
    return `'${own?.name}' receives UDP from this machine, but its replies are lost: allow UDP from ${address} to this machine`
  const lost = udpSources === undefined ? 'not over UDP' : 'receives no UDP from this machine'
  return `'${own?.name}' responds over TCP, but ${lost}: allow UDP from this machine to ${address}, and back`
}

function describeBlockedPair(one: Probe | undefined, two: Probe | undefined): string {
  const [name, other] = [`'${one?.own?.name}'`, `'${two?.own?.name}'`]
  const [at, otherAt] = [one?.own?.address ?? '', two?.own?.address ?? '']
  const [there, back] = [two?.udpSources?.includes(at), one?.udpSources?.includes(otherAt)]
  if (there === false && back === true)
    return `UDP from ${name} does not reach ${other}: allow it from ${at} to ${otherAt}`
  if (there === true && back === false)
    return `UDP from ${other} does not reach ${name}: allow it from ${otherAt} to ${at}`
  const both = there === false && back === false ? ' in either direction' : ''
  return `${name} and ${other} do not reach each other over UDP${both}: allow UDP from ${at} to ${otherAt}, and back`
}
