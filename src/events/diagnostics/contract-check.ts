/**
 * Warns when an event does not fit the contract of a subscriber. The check never changes what is delivered.
 *
 * An event carries the output of the publisher's schema, but a schema can only validate input. The publisher therefore
 * validates its own output and sends the paths that fail, and the subscriber ignores issues at those paths. Both sides
 * check a sample of the events, which limits the CPU time.
 */
import type { ShoalError } from '../../base/errors.js'
import type { FaultReasons } from '../../base/fault-reasons.js'
import { createFault } from '../../base/faults.js'
import { describe, pathText } from '../../base/names.js'
import { isSameValue } from '../../base/plain-value.js'
import { whenSettled } from '../../base/promises.js'
import { schemaFaults } from '../../base/schema-faults.js'
import { runSchemaBounded } from '../../base/schema-sample.js'
import { TokenBucket, type TokenRate } from '../../base/token-bucket.js'
import { isSameMajor } from '../../base/versions.js'
import { type ContractEvent, checkEventData, type PayloadCodec } from '../../rpc/index.js'
import type { ContractStamp } from '../delivery.js'
import { decodeData, encodeData } from '../event-data.js'

interface StampedData {
  readonly data: unknown
  readonly stamp: ContractStamp | undefined
}

const SAMPLES: TokenRate = { perSecond: 10, burst: 100 }
/** A large event counts as several samples. */
const SAMPLE_BYTES = 16_384
const STAMP_TEXT_MAX = 512

export function tryParseStamp(value: unknown): ContractStamp | undefined {
  return Array.isArray(value) ? [textOf(value[0]), textOf(value[1])] : undefined
}

function textOf(value: unknown): string | null {
  return typeof value === 'string' && value.length <= STAMP_TEXT_MAX ? value : null
}

/** Checks one event of a contract, for its publishers and subscribers on this node. */
export class ContractCheck {
  readonly #event: ContractEvent
  readonly #codec: PayloadCodec
  readonly #now: () => number
  readonly #onFault: (fault: ShoalError) => void
  readonly #sent: TokenBucket
  readonly #received: TokenBucket
  readonly #warned = new Set<string>()

  constructor(event: ContractEvent, codec: PayloadCodec, now: () => number, onFault: (fault: ShoalError) => void) {
    this.#event = event
    this.#codec = codec
    this.#now = now
    this.#onFault = onFault
    this.#sent = new TokenBucket(SAMPLES, now())
    this.#received = new TokenBucket(SAMPLES, now())
  }

  /** Applies the schema to data that is being published. Fails with INVALID_ARGUMENT. */
  prepare(given: unknown): StampedData | Promise<StampedData> {
    const { input, version } = this.#event
    const output = checkEventData(this.#event, given)
    return whenSettled(output, (data): StampedData => {
      let paths = input === undefined ? '' : null
      // `publish` must not wait for an asynchronous schema twice, so only data that it left unchanged is checked.
      if (output instanceof Promise) paths = this.#sent.tryTake(this.#now()) && isSameValue(given, data) ? '' : null
      else this.#sample(this.#sent, data, (issues) => (paths = [...issues.keys()].join('\n')))
      return { data, stamp: [textOf(version), textOf(paths)] }
    })
  }

  /** Called before a handler receives an event from the node `sender`. */
  handleEvent({ data, stamp }: StampedData, sender: string): void {
    if (stamp === undefined) return
    const [version, ignoredPaths] = stamp
    const own = this.#event.version
    if (version !== null && version !== own && !isSameMajor(version, own))
      this.#warn('event-version', sender, `it was published with version ${describe(version)}`)
    else if (ignoredPaths !== null && !this.#warned.has('event-data'))
      this.#sample(this.#received, data, (issues) => {
        for (const path of ignoredPaths.split('\n')) issues.delete(path)
        const [first] = issues.values()
        if (first !== undefined) this.#warn('event-data', sender, first)
      })
  }

  /** Validates a copy, because a schema may modify its input. A schema that throws says nothing about the data. */
  #sample(budget: TokenBucket, data: unknown, onResult: (issues: Map<string, string>) => unknown): void {
    const { name, input } = this.#event
    if (input === undefined || !budget.tryTake(this.#now(), 0)) return
    const validate = async (): Promise<unknown> => {
      let bytes = new Uint8Array()
      try {
        bytes = new Uint8Array(encodeData(this.#codec, { event: name, data }))
      } finally {
        budget.tryTake(this.#now(), Math.max(1, bytes.length / SAMPLE_BYTES))
      }
      const result = runSchemaBounded(input, decodeData(this.#codec, bytes))
      return whenSettled(result, ({ issues }) => onResult(messagesByPath(issues || [])))
    }
    validate().catch(() => {})
  }

  #warn(reason: FaultReasons['CONTRACT_MISMATCH'], sender: string, problem: string): void {
    if (this.#warned.has(reason)) return
    this.#warned.add(reason)
    const { name, version = 'unknown' } = this.#event
    const message =
      `the event '${name}' from node '${sender}' does not fit the subscriber's contract (version ${version}): ${problem}. ` +
      'The handler may misread the data. Deploy matching contracts, or publish the changed event under a new name'
    this.#onFault(createFault('CONTRACT_MISMATCH', reason, message))
  }
}

/** All items of an array share one path. Added fields harm no handler, even if a strict zod schema rejects them. */
function messagesByPath(issues: readonly object[]): Map<string, string> {
  const relevant = [...issues].filter((issue) => !('code' in issue && issue.code === 'unrecognized_keys'))
  const messages = new Map<string, string>()
  for (const { path, message } of relevant.flatMap((issue) => schemaFaults([issue]))) {
    const text = pathText('data', path)
    messages.set(text.replace(/\[\d+]/g, '[]'), `${text}: ${message}`)
  }
  return messages
}
