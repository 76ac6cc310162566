/** Shows that the comparison of a client with a member can fail, and that each allowed difference has its bound. */
import { expect, it } from 'vitest'
import type { PairStyle } from './app-counters.ts'
import type { ProcessRecord } from './app-history.ts'
import { checkOracle, type InstancePeriod, type Loss, type OracleCall, type Request } from './app-oracle-history.ts'

const NOW = 100_000
const NEVER = Number.POSITIVE_INFINITY
const CALLER: ProcessRecord = { process: 'script', version: 'current', zone: undefined, freezes: [], minorities: [] }
const UNSENT = { answer: { outcome: 'no', code: 'UNREACHABLE' }, ranOn: [], failedAt: ['b'] } as const
const UNANSWERED = { answer: { outcome: 'maybe', code: 'CONNECTION_LOST' }, ranOn: [], failedAt: ['b'] } as const
const ACCEPTED = { answer: { outcome: 'accepted' } } as const

interface Case {
  readonly style?: PairStyle
  readonly request?: Partial<Request>
  readonly client?: { readonly [Field in keyof OracleCall]?: Readonly<OracleCall[Field]> }
  readonly member?: Case['client']
  /** The periods of node `b`. Node `a` always runs the primary. */
  readonly b?: readonly Partial<InstancePeriod>[]
  readonly losses?: Loss[]
}

/** Returns the broken rules of one pair of calls. By default, both calls succeed on node `a`. */
function brokenRules({ style = 'two-way', request, client, member, b = [{}], losses = [] }: Case): string[] {
  const times = { startedAt: NOW, answeredAt: NOW + 50 }
  const call = { id: 'store:0', caller: CALLER, answer: { outcome: 'ok' }, ranOn: ['a'], reached: [], failedAt: [] }
  const pair = {
    request: { style, timeout: 15_000, retries: undefined, key: undefined, version: undefined, ...request },
    via: undefined,
    client: { ...call, ...times, ...client } as OracleCall,
    member: { ...call, ...times, ...member } as OracleCall,
  }
  const a: InstancePeriod = { node: 'a', version: '1.0.0', isPrimary: true, from: 0, to: NEVER }
  const instances = [a, ...b.map((period) => ({ ...a, node: 'b', ...period }))]
  return checkOracle({ pairs: [pair], instances, losses }).map((problem) => problem.split(', but')[0] as string)
}

function lostHost(agoMs: number): Loss[] {
  const at = NOW - agoMs
  return [{ node: 'b', isSilent: true, at, suspectedAt: at + 2_000, deadAt: at + 6_000 }]
}

function demoted(agoMs: number): Case {
  const b = [{ to: NOW - agoMs }, { from: NOW - agoMs, isPrimary: false }]
  return { style: 'where', client: { ranOn: ['b'] }, b }
}

function missedByAll(ageMs: number): Case {
  const [client, member] = [['a'], ['a', 'b']].map((reached) => ({ ...ACCEPTED, reached }))
  return { style: 'all', client: client ?? {}, member, b: [{ from: NOW - ageMs }] }
}

function movedKey(ageMs: number): Case {
  return { style: 'key', request: { key: 'ada' }, member: { ranOn: ['b'] }, b: [{ from: NOW - ageMs }] }
}

const SUCCEEDED = 'Where the member succeeded, the client succeeded'

it.each<[string, Case, string]>([
  ['a call that fails only for the client', { client: UNSENT }, SUCCEEDED],
  ['a lost one-way call', { style: 'one-way', client: { ...ACCEPTED, ranOn: [] }, member: ACCEPTED }, SUCCEEDED],
  ['an unsent call that does not fail over from a lost host', { client: UNSENT, losses: lostHost(1_000) }, SUCCEEDED],
  ['a call to a host that was lost long ago', { client: UNANSWERED, losses: lostHost(14_000) }, SUCCEEDED],
  [
    'a slow call',
    { client: { answeredAt: NOW + 4_000 } },
    'The client took at most one refresh longer than the member',
  ],
  ['a call to a primary that was demoted long ago', demoted(12_000), 'The instance passed the filter of the call'],
  ['a broadcast that misses an instance', missedByAll(2_000), 'A call to all instances reached b'],
  ['a key that leads elsewhere', movedKey(12_000), 'A key led the client and the member to the same instance'],
  [
    'a broadcast to an instance that has left',
    { style: 'all', client: { failedAt: ['b'] }, b: [{ to: NOW - 2_000 }] },
    'A call to all instances had no error for b',
  ],
])('reports %s', (_, given, rule) => {
  expect(brokenRules(given)).toEqual([rule])
})

it.each<[string, Case]>([
  ['equal answers', {}],
  ['a call that fails for both', { client: UNSENT, member: UNSENT }],
  ['a call to a host that was just lost', { client: UNANSWERED, losses: lostHost(5_000) }],
  ['a call to a primary that was just demoted', demoted(4_000)],
  ['a broadcast that misses an instance that has just started', missedByAll(500)],
  ['a key that has just moved', movedKey(4_000)],
])('allows %s', (_, given) => {
  expect(brokenRules(given)).toEqual([])
})
