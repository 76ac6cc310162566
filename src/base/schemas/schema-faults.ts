/**
 * Normalizes the validation issues of a schema to plain data. Issues come from schema libraries and from other nodes,
 * so their number and size are limited.
 */
import { clip } from '../names.ts'

/** One validation issue that a schema reported. */
export interface SchemaFault {
  /**
   * The keys and indexes that lead to the invalid part, such as `['address', 'city']`. It is empty for the value
   * itself.
   */
  readonly path: readonly (string | number)[]
  readonly message: string
}

const FAULTS_MAX = 100
const STEPS_MAX = 32
const TEXT_LENGTH_MAX = 200

/** Parses a list of issues from a schema library or another node. Malformed entries are skipped. */
export function schemaFaults(issues: unknown): readonly SchemaFault[] {
  if (!Array.isArray(issues)) return []
  return issues.slice(0, FAULTS_MAX).flatMap((issue: unknown) => {
    if (typeof issue !== 'object' || issue === null) return []
    const { path, message } = issue as { readonly path?: unknown; readonly message?: unknown }
    return {
      path: Array.isArray(path) ? path.slice(0, STEPS_MAX).map(stepOf) : [],
      message: clipFaultText(String(message)),
    }
  })
}

function stepOf(step: unknown): string | number {
  const key: unknown = typeof step === 'object' && step !== null ? (step as { readonly key?: unknown }).key : step
  return typeof key === 'number' ? key : clipFaultText(String(key))
}

export function clipFaultText(text: string): string {
  return clip(text, TEXT_LENGTH_MAX)
}
