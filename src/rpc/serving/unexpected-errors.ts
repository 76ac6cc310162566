/**
 * Decides which errors of handlers the provider reports, and finds the place in the source code that threw each one, so
 * that repeats are not reported. Every function accepts any thrown value, even one whose getters throw.
 */

import type { UnexpectedError } from '../../base/error-places.ts'
import { isShoalError, tryOrUndefined } from '../../base/errors.ts'
import { failureText, tryText } from './handler-errors.ts'

const FRAMES_MAX = 30
const FRAME_LENGTH_MAX = 512
const CODE_LENGTH_MAX = 64

const FRAME = /^ {4}at .*$/gm
/** A frame of a built-in function has no line number. */
const HAS_LINE = /:\d+\)?$/
const OUTSIDE_APPLICATION = /[ (]node:|[\\/]node_modules[\\/]/

const BUG_CLASSES: ReadonlySet<unknown> = new Set([
  'TypeError',
  'ReferenceError',
  'RangeError',
  'SyntaxError',
  'AssertionError',
])

/** Returns the lines of a stack trace. Lines of the message are left out, because a caller may have written them. */
export function framesOf(thrown: unknown): string[] {
  const trace = tryOrUndefined(() => {
    const { stack, message } = thrown as Error
    if (typeof stack !== 'string') return undefined
    const at = typeof message === 'string' ? stack.indexOf(`: ${message}\n`) : -1
    if (at >= 0) return stack.slice(at + message.length + 2)
    return stack.endsWith(`: ${message}`) ? undefined : stack
  })
  return (trace?.match(FRAME) ?? []).slice(0, FRAMES_MAX).map((frame) => frame.slice(0, FRAME_LENGTH_MAX))
}

/** Describes a thrown value and its cause. */
export function tracesOf(thrown: unknown): UnexpectedError['traces'] {
  const cause = tryOrUndefined(() => (thrown as Error).cause)
  return (cause === undefined ? [thrown] : [thrown, cause]).map((each) => {
    const message = failureText(each)
    return { text: `${tryText(each, 'name') ?? 'Error'}: ${message}`, frames: framesOf(each) }
  })
}

/** Returns the innermost frame of the application. If there is none, the name of the method stands in for the place. */
export function placeOf(frames: readonly string[], method: string): string {
  const frame = frames.find((each) => HAS_LINE.test(each) && !OUTSIDE_APPLICATION.test(each))
  return frame ?? `${method} ${frames[0] ?? ''}`
}

/** Returns the code of an error, or else of the driver's error that an ORM has wrapped. Sequelize uses `original`. */
export function codeOf(thrown: unknown): string {
  const error = Object(thrown)
  return (
    tryOrUndefined(() => String(error.code ?? (error.cause ?? error.original)?.code ?? '').slice(0, CODE_LENGTH_MAX)) ??
    ''
  )
}

/**
 * An error with a cause or a custom code is deliberate. For example, `fetch` throws such a TypeError on a network
 * failure.
 */
export function looksLikeBug(thrown: unknown): boolean {
  const isBug = tryOrUndefined(() => {
    if (!Error.isError(thrown) || thrown.cause !== undefined || !BUG_CLASSES.has(thrown.constructor.name)) return false
    const { code } = thrown as { readonly code?: unknown }
    return code === undefined || String(code).startsWith('ERR_')
  })
  return isBug === true
}

/**
 * Whether the application created the error and gave it a code, as services without a contract do for their callers.
 * The errors of Node.js and of libraries have codes too, but their first frame is outside the application.
 */
export function hasOwnCode(thrown: unknown, frames: readonly string[]): boolean {
  if (tryOrUndefined(() => (thrown as { readonly code?: unknown }).code) === undefined) return false
  const first = frames.find((each) => HAS_LINE.test(each))
  return first !== undefined && !OUTSIDE_APPLICATION.test(first) && !looksLikeBug(thrown)
}

/** Whether a system call has failed. Such an error has no stack frames if it comes from a file stream or a callback. */
export function isSystemError(thrown: unknown): boolean {
  return tryText(thrown, 'syscall') !== undefined
}

/** Whether the error only says that work was stopped: by an abort signal, a drain, or the closing of the node. */
export function isCancellation(thrown: unknown): boolean {
  if (tryText(thrown, 'name') === 'AbortError') return true
  return tryOrUndefined(() => isShoalError(thrown, 'CANCELLED') || isShoalError(thrown, 'CLOSED')) === true
}
