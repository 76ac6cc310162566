/**
 * Remembers the last error of each method and the restarts of each node, even if the node that reported them has died.
 * Both come from the reports that `doctor` reads, so the `authorize` hook of a node decides who may see them.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import { EVENTS_SERVICE } from '../../base/names.ts'
import type { Member } from '../../membership/index.ts'
import { TAG_BOOT_ID } from '../../membership/wire/tags.ts'
import type { NodeReport } from '../../node/diagnostics/report.ts'
import { RECENT_MS } from '../../node/diagnostics/retention.ts'
import { methodNamedIn, nameSubscriber } from '../doctor/subscriber-names.ts'
import type { MapVertex } from '../service-map/service-map-view.ts'
import { formatDuration, pluralize } from '../text.ts'
import type { ServiceView } from './page-view.ts'

const ENTRIES_MAX = 500
const MEMBERS_MAX = 10_000
/** A callee's other codes are refusals, as in a deployment. They matter only if a caller reports that its call failed. */
const HANDLER_CODES = ['REMOTE', 'DEADLINE_EXCEEDED']
/** A gateway forwards the bad input of its users, so INVALID_ARGUMENT replaces another error only after this time. */
const INVALID_DELAY_MS = 30_000
/** The map covers ten seconds, and the report with an error arrives up to a few seconds later. */
const CURRENT_MS = 15_000

interface MethodError {
  /** The name of a service, or `group:` followed by the name of a consumer group. */
  readonly subject: string
  readonly method: string
  readonly at: number
  readonly rank: number
  readonly text: string
}

export class RecentProblems {
  readonly #errors = new BoundedMap<string, MethodError>(ENTRIES_MAX)
  readonly #crashes = new BoundedMap<string, { readonly at: number; readonly node: string }>(ENTRIES_MAX)
  /** The boot ID of each member that has not left, even if the current member list lacks that member. */
  readonly #bootIds = new BoundedMap<string, string>(MEMBERS_MAX)

  /** Notices the restarts that no node can report, because all witnesses have restarted too. */
  handleMembers(members: readonly Member[], now: number): void {
    for (const { name, state, tags } of members) {
      const [former, bootId = ''] = [this.#bootIds.get(name), tags[TAG_BOOT_ID]]
      if (former && former !== bootId && !this.#crashes.has(former)) this.#crashes.set(former, { node: name, at: now })
      // A process that was declared dead, and came back, has not crashed.
      if (state === 'alive') this.#crashes.delete(bootId)
      this.#bootIds.set(name, state === 'left' ? '' : bootId)
    }
  }

  handleReport(report: NodeReport, now: number): void {
    for (const { bootId, node, agoMs } of report.crashes) this.#crashes.set(bootId, { node, at: now - agoMs })
    const { served, made } = report.lastErrors
    const ofHandlers = served.filter(({ code }) => HANDLER_CODES.includes(code))
    // A caller without the contract cannot distinguish a typed error from a failure of the handler.
    for (const { service, code, message, agoMs } of [...ofHandlers, ...made.filter(({ code }) => code !== 'REMOTE')]) {
      const at = now - agoMs
      const text = `${code}: ${nameSubscriber(message)}`
      const rank = code === 'INVALID_ARGUMENT' ? at - INVALID_DELAY_MS : at
      const error = { subject: service, method: methodNamedIn(message, service), at, rank, text }
      this.#add(error)
      // All event handlers count as one service, and the message of a failure begins with the pattern of its handler.
      const hasFailed = (pattern: string): boolean => message.startsWith(`${EVENTS_SERVICE}.${pattern} `)
      const [only, other] = report.groups.filter(({ members, events }) => members > 0 && events.some(hasFailed))
      if (only !== undefined && other === undefined) this.#add({ ...error, subject: `group:${only.group}` })
    }
  }

  #add(error: MethodError): void {
    const key = `${error.subject}\0${error.method}`
    if (error.rank >= (this.#errors.get(key) ?? error).rank) this.#errors.set(key, error)
  }

  /** The error is shown beside the verdict, so if that names a method, the errors of other methods are left out. */
  #latest(subject: string, now: number, vertices: readonly MapVertex[]): MethodError | undefined {
    const [first, ...others] = vertices.find(({ id }) => id === subject || id === `service:${subject}`)?.methods ?? []
    const errors = [...this.#errors.values()]
      .filter((error) => error.subject === subject && now - error.at < RECENT_MS)
      .sort((a, b) => b.rank - a.rank)
    if (!first?.isCause) return errors[0]
    // The errors of callers, such as a lost connection, often name no method.
    const possible = errors.filter(({ method }) => !others.some(({ name }) => name === method))
    return possible.find(({ method, rank }) => method === first.name && now - rank < CURRENT_MS) ?? possible[0]
  }

  errorOf(subject: string, now: number, vertices: readonly MapVertex[] = []): Partial<ServiceView> {
    const error = this.#latest(subject, now, vertices)
    if (error === undefined) return {}
    const ageMs = now - error.at
    return { lastError: `last error ${formatDuration(ageMs)} ago, ${error.text}`, isErrorOld: ageMs >= CURRENT_MS }
  }

  /** Describes the crashes that were followed by a new process under the same name. */
  restarts({ name, tags }: Member, now: number): string | undefined {
    const ages = [...this.#crashes]
      .filter(([bootId, { node, at }]) => node === name && bootId !== tags[TAG_BOOT_ID] && now - at < RECENT_MS)
      .map(([, { at }]) => now - at)
    if (ages.length === 0) return undefined
    return `${pluralize(ages.length, 'restart')}, last ${formatDuration(Math.min(...ages))} ago`
  }
}
