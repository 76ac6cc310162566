/** The `logger` option: its type, and how one record is passed to loggers with different conventions. */
import { escapeCharacter, escapeLine, escapeStack } from '../../base/log-text.ts'
import { messageOf } from '../../base/names.ts'
import { mustBe, type Rule } from '../../base/options.ts'
import { runGuarded } from '../../base/promises.ts'

/** The structured fields of a log record. Every record has `event`, `node` and `cluster`. */
export type LogFields = Record<string, string | number>

/**
 * A logger for `createNode({ logger })`, such as pino, winston or `console`. Each method is called with the message
 * first and the fields second. pino and bunyan are detected, and receive the fields first.
 */
export interface Logger {
  debug(message: string, fields: LogFields): unknown
  info(message: string, fields: LogFields): unknown
  warn(message: string, fields: LogFields): unknown
  error(message: string, fields: LogFields): unknown
}

export type LogLevel = keyof Logger

/** Fields that are undefined are left out of the record. */
export type OptionalFields = Readonly<Record<string, string | number | undefined>>

const LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']
/** `console` would replace such a specifier with the fields, and winston would drop the fields. */
const FORMAT_SPECIFIER = /%(?=[scdfijoO%])/g

export const loggerRule: Rule = mustBe(
  'an object with the methods debug, info, warn and error, such as console or a pino logger',
  (value) => LEVELS.every((level) => typeof (value as Partial<Logger> | null)?.[level] === 'function'),
)

export class LogWriter {
  readonly #logger: Logger
  readonly #takesFieldsFirst: boolean
  readonly #onFailure: (warning: string) => void
  #hasFailed = false

  /** `onFailure` is called once, when the logger first throws or rejects. */
  constructor(logger: Logger, onFailure: (warning: string) => void) {
    this.#logger = logger
    // pino has this public symbol on every logger and child logger. The method identifies bunyan.
    this.#takesFieldsFirst = Symbol.for('pino.serializers') in logger || 'addSerializers' in logger
    this.#onFailure = onFailure
  }

  /** Never throws. Any text may come from another node, so all text is escaped. */
  write(level: LogLevel, text: string, given: OptionalFields): void {
    const message = escapeLine(text).replace(FORMAT_SPECIFIER, escapeCharacter)
    const fields: LogFields = {}
    for (const [name, value] of Object.entries(given)) {
      if (typeof value === 'string') fields[name] = name === 'stack' ? escapeStack(value) : escapeLine(value)
      else if (typeof value === 'number') fields[name] = value
    }
    const args = this.#takesFieldsFirst ? [fields, message] : [message, fields]
    // The method is looked up for every record, because pino replaces its methods when its level changes.
    const write = (): unknown => Reflect.apply(this.#logger[level], this.#logger, args)
    runGuarded(write, (error) => this.#handleFailure(error, message))
  }

  #handleFailure(error: unknown, message: string): void {
    if (this.#hasFailed) return
    this.#hasFailed = true
    const cause = escapeLine(messageOf(error, 'no error message'))
    this.#onFailure(`the logger failed (${cause}). Further failures are not reported. The lost record was: ${message}`)
  }
}
