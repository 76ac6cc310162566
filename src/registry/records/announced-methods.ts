/**
 * Encodes and parses the method options that a service's contract declares: idempotency, timeouts and the stream
 * window. Announcing them lets callers that know only the service's name apply them too. They are appended to a message
 * as a separate list after the records. A service without a contract has no entry.
 */

import { TIMER_MS_MAX } from '../../base/options.ts'
import type { AnnouncedMethod } from '../../base/service-types.ts'
import { announcedWeight, isName, RECORD_LIMITS, type RegistryRecord } from './record.ts'

/** The largest stream window that a contract may declare, in items. */
const WINDOW_MAX = 65_536

/**
 * Encodes the options of one record as `[service, ...entries]`. Each entry is `[method index, idempotent, timeout,
 * itemTimeout, window]`, with 0 for an unset number.
 */
export function announcedFields({ service, methods, announced }: RegistryRecord): unknown[] {
  const fields: unknown[] = [service]
  methods.forEach((method, index) => {
    const options = announced?.get(method)
    if (options === undefined) return
    fields.push([index, options.idempotent, options.timeout ?? 0, options.itemTimeout ?? 0, options.window ?? 0])
  })
  return fields
}

/**
 * Returns the field to append to a message, with one list per record that has a contract. Returns `[]` if no record
 * has one, so that nothing is appended.
 */
export function announcedLists(records: readonly RegistryRecord[]): unknown[] {
  const lists = records.filter(({ announced }) => announced !== undefined).map(announcedFields)
  return lists.length === 0 ? [] : [lists]
}

/**
 * Parses the appended lists and attaches them to the message's records. Returns `undefined` if the lists are invalid.
 */
export function withAnnounced(records: RegistryRecord[] | undefined, lists: unknown): RegistryRecord[] | undefined {
  if (records === undefined || lists === undefined || lists === null) return records
  if (!Array.isArray(lists) || lists.length > records.length) return undefined
  const byService = new Map<string, readonly unknown[]>()
  for (const list of lists) {
    if (!Array.isArray(list) || !isName(list[0])) return undefined
    byService.set(list[0], list.slice(1))
  }
  const completed: RegistryRecord[] = []
  for (const record of records) {
    const list = byService.get(record.service)
    const announced = list === undefined ? undefined : parseMethods(list, record.methods)
    if (list !== undefined && announced === undefined) return undefined
    const weight = record.weight + announcedWeight(announced)
    if (weight > RECORD_LIMITS.recordWeightMax) return undefined
    completed.push(announced === undefined ? record : { ...record, announced, weight })
  }
  return completed
}

function parseMethods(
  list: readonly unknown[],
  methods: readonly string[],
): ReadonlyMap<string, AnnouncedMethod> | undefined {
  const announced = new Map<string, AnnouncedMethod>()
  if (list.length > methods.length) return undefined
  for (const fields of list) {
    if (!Array.isArray(fields)) return undefined
    const [index, idempotent, timeout, itemTimeout, window = 0]: unknown[] = fields
    const method = typeof index === 'number' ? methods[index] : undefined
    if (method === undefined || typeof idempotent !== 'boolean') return undefined
    if (!isTimeout(timeout) || !isTimeout(itemTimeout) || !isWindow(window)) return undefined
    announced.set(method, {
      idempotent,
      timeout: timeout || undefined,
      itemTimeout: itemTimeout || undefined,
      window: window || undefined,
    })
  }
  return announced
}

/** Whether the value is a valid timeout in ms, where 0 means unset. */
function isTimeout(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= TIMER_MS_MAX
}

/** Whether the value is a valid stream window in items, where 0 means unset. */
function isWindow(value: unknown): value is number {
  return isTimeout(value) && Number.isInteger(value) && value <= WINDOW_MAX
}

/** Merges the options of two instances into options that are safe for a call to either of them. */
export function mergeMethodOptions(a: AnnouncedMethod, b: AnnouncedMethod): AnnouncedMethod {
  return {
    idempotent: a.idempotent && b.idempotent,
    timeout: maxTimeout(a.timeout, b.timeout),
    itemTimeout: maxTimeout(a.itemTimeout, b.itemTimeout),
    window: minWindow(a.window, b.window),
  }
}

function maxTimeout(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined || b === undefined ? undefined : Math.max(a, b)
}

function minWindow(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined || b === undefined ? (a ?? b) : Math.min(a, b)
}
