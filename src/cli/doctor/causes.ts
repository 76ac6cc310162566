/**
 * The `causes` check of `doctor` prints the verdicts of the service map, so that it agrees with `top` and `ui`. It
 * reports only notes, because a method may be slow by design, and the traffic covers only a few seconds.
 */
import type { LastError } from '../../node/diagnostics/report.ts'
import { graphOf, type Vertex } from '../service-map/service-graph.ts'
import { type Judgement, type Judgements, judge } from '../service-map/verdicts.ts'
import type { NodeRow } from '../stats-board.ts'
import { type Finding, quoteNames, toFindings } from './finding.ts'
import { answerOf, type Snapshot, statsOf } from './snapshot.ts'
import { methodNamedIn } from './subscriber-names.ts'

export function judgeTraffic({ answered, members, instances }: Snapshot): Judgements {
  if (answered.every(({ traffic }) => traffic === undefined)) return new Map()
  const rows = [...members.values()].flatMap((member): NodeRow | [] => {
    const { name, state } = member
    const probe = answerOf(member, answered)
    const stats = probe && statsOf(probe)
    const samples = stats === undefined ? [] : [{ stats, ageMs: 0, spanMs: 0 }]
    return state === 'left' ? [] : { name, state, stats, samples, traffic: probe?.traffic, missing: undefined }
  })
  return judge(graphOf(rows, instances, [])).judgements
}

export function causeFindings(judgements: Judgements): Finding[] {
  const causes = [...judgements].filter(([, { verdict }]) => verdict !== 'waiting')
  const notes = causes.map((cause) => ({ text: describeCause(...cause), remark: true }))
  return toFindings('causes', notes)
}

/** Describes the most serious cause for which a failing service waits, or else the service if it is a cause itself. */
export function causeFor(error: Pick<LastError, 'service' | 'message'>, all: Judgements): string | undefined {
  const { service, message } = error
  const [vertex, own] = all.entries().find(([{ id }]) => id === `service:${service}`) ?? []
  // A service can wait for several causes, so an error that it has passed on leads to the service that the error names.
  const rest = message.slice(message.indexOf(`${service}.`) + service.length)
  const callee = vertex?.outgoing.find(({ to }) => own?.waitsFor && rest.includes(` ${to.name}.`))?.to.name
  if (callee !== undefined) return causeFor({ service: callee, message: rest }, all)
  // A verdict on one method does not explain the error of another method.
  const failed = methodNamedIn(message, service)
  const [method = failed] = own?.methods ?? []
  if (failed !== method && vertex?.methods.has(failed)) return undefined
  const cause = all.entries().find(([each]) => (own?.waitsFor ?? [vertex]).includes(each))
  return cause && describeCause(...cause)
}

function describeCause({ kind, name }: Vertex, { reason, methods: [method] = [], nodes = [] }: Judgement): string {
  const subject = kind === 'service' ? `'${name}${method ? `.${method}` : ''}'` : `the ${kind} '${name}'`
  const unnamed = nodes.some((node) => reason.includes(node)) ? [] : [...new Set(nodes)]
  return `${subject}${unnamed.length === 0 ? '' : ` on ${quoteNames(unnamed)}`}: ${reason}`
}
