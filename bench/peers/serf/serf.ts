/**
 * Adapts `serf agent` to the protocol of the other peers. The agent is controlled by flags and signals, and its log
 * lines are translated into reports. Log timestamps have whole seconds, so an event is timed by the arrival of its
 * line. An agent buffers its log until it has joined, but prints its first line at once, which marks the start of the
 * join.
 */
import type { Launch, Report } from '../../lib/line-process.ts'

/** Each agent has its own loopback address, so all agents can use the default ports. */
export function launchSerf(name: string, address: string, seeds: string): Launch {
  const bind = ['-bind', `${address}:7946`, '-rpc-addr', `${address}:7373`]
  const join = seeds === '' ? [] : ['-join', seeds]
  return {
    command: 'setpriv', // An agent ignores stdin, so the kernel kills it when the benchmark exits.
    args: ['--pdeathsig', 'KILL', 'serf', 'agent', '-node', name, ...bind, ...join],
    translate: translator(address, seeds === ''),
  }
}

const EVENT = /EventMember(Join|Leave|Failed): (\S+)/

function translator(address: string, isFirst: boolean): (line: string, at: number) => Report | undefined {
  let calledAt = Number.NaN
  return (line, at) => {
    if (line.includes('Starting Serf agent')) calledAt = at
    if (isFirst ? line.includes('Serf agent running') : line.includes('agent: joined')) {
      return { event: 'started', address: `${address}:7946`, calledAt }
    }
    const [, kind, name] = EVENT.exec(line) ?? []
    if (kind === undefined || name === undefined) return undefined
    return { event: 'saw', what: kind === 'Join' ? 'join' : 'gone', name, at }
  }
}
