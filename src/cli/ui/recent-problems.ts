/**
 * Remembers the last error of each service and the restarts of each node, even if the node that reported them has died.
 * Both come from the reports that `doctor` reads, so the `authorize` hook of a node decides who may see them.
 */
import { EVENTS_SERVICE } from '../../events/subscriptions/announcement.js'
import type { Member } from '../../membership/index.js'
import { TAG_BOOT_ID } from '../../membership/wire/tags.js'
import type { NodeReport } from '../../node/diagnostics/report.js'
import { RECENT_MS } from '../../node/diagnostics/retention.js'
import { nameSubscriber } from '../doctor/subscriber-names.js'
import { formatDuration, pluralize } from '../text.js'

const ENTRIES_MAX = 500
/** A callee's other codes are refusals, as in a deployment. They matter only if a caller reports that its call failed. */
const HANDLER_CODES = ['REMOTE', 'DEADLINE_EXCEEDED']
/** A gateway forwards the bad input of its users, so INVALID_ARGUMENT replaces another error only after this time. */
const INVALID_DELAY_MS = 30_000
/** The map covers ten seconds, and the report with an error arrives up to a few seconds later. */
const CURRENT_MS = 15_000

export class RecentProblems {
  readonly #errors = new Map<string, { readonly at: number; readonly rank: number; readonly text: string }>()
  readonly #crashes = new Map<string, { readonly at: number; readonly node: string }>()

  handleReport(report: NodeReport, now: number): void {
    for (const entries of [this.#errors, this.#crashes])
      for (const [key, { at }] of entries) if (now - at >= RECENT_MS || entries.size > ENTRIES_MAX) entries.delete(key)
    for (const { bootId, node, agoMs } of report.crashes) this.#crashes.set(bootId, { node, at: now - agoMs })
    const { served, made } = report.lastErrors
    const ofHandlers = served.filter(({ code }) => HANDLER_CODES.includes(code))
    // A caller without the contract cannot distinguish a typed error from a failure of the handler.
    for (const { service, code, message, agoMs } of [...ofHandlers, ...made.filter(({ code }) => code !== 'REMOTE')]) {
      const at = now - agoMs
      const text = `${code}: ${nameSubscriber(message)}`
      const error = { at, rank: code === 'INVALID_ARGUMENT' ? at - INVALID_DELAY_MS : at, text }
      if (error.rank >= (this.#errors.get(service) ?? error).rank) this.#errors.set(service, error)
      // All event handlers count as one service, and the message of a failure begins with the pattern of its handler.
      const hasFailed = (pattern: string): boolean => message.startsWith(`${EVENTS_SERVICE}.${pattern} `)
      const [only, other] = report.groups.filter(({ members, events }) => members > 0 && events.some(hasFailed))
      if (only !== undefined && other === undefined) this.#errors.set(`group:${only.group}`, error)
    }
  }

  /** `service` is the name of a service, or `group:` followed by the name of a consumer group. */
  lastError(service: string, now: number): string | undefined {
    const error = this.#errors.get(service)
    if (error === undefined || now - error.at >= RECENT_MS) return undefined
    return `last error ${formatDuration(now - error.at)} ago, ${error.text}`
  }

  isErrorOld(service: string, now: number): boolean | undefined {
    const error = this.#errors.get(service)
    return error && now - error.at >= CURRENT_MS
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
