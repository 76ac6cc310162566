/**
 * Finds the `async` checks that their schema library never awaits. The library takes the promise of such a check for
 * `true`, so every value passes. A function that returns a promise without being `async` cannot be recognized.
 */
import { isAsyncFunction } from 'node:util/types'
import type { StandardSchemaV1 } from './schemas.ts'

interface ArkType {
  select?(kind: 'predicate'): readonly { readonly predicate: unknown }[]
}

/** Whether a schema of arktype or valibot has such a check. zod awaits every check. */
export function hasUnawaitedCheck(schema: StandardSchemaV1): boolean {
  const { vendor } = schema['~standard']
  if (vendor === 'valibot') return hasUnawaitedPart(schema)
  const checks = vendor === 'arktype' ? (schema as ArkType).select?.('predicate') : undefined
  return checks?.some(({ predicate }) => isAsyncFunction(predicate)) === true
}

/** A synchronous schema or action of valibot awaits neither its own check nor an asynchronous part. */
function hasUnawaitedPart(schema: object): boolean {
  const [awaited, unawaited] = [new Set<object>([schema]), new Set<object>()]
  const valibotOf = (part: object) => ('~run' in part ? part : {}) as Record<string, unknown>
  for (const part of awaited) {
    if (valibotOf(part)['async'] === false) unawaited.add(part)
    else for (const child of childrenOf(part)) awaited.add(child)
  }
  for (const part of unawaited) {
    const { async, requirement, check } = valibotOf(part)
    if (async === true || isAsyncFunction(requirement) || isAsyncFunction(check)) return true
    for (const child of childrenOf(part)) unawaited.add(child)
  }
  return false
}

/** A getter is not run, because it may refer to a schema that is not defined yet. */
function childrenOf(part: object): object[] {
  // Metadata may refer to other schemas, which never run.
  if ('reference' in part && 'kind' in part && part.kind === 'metadata') return []
  const values = Object.values(Object.getOwnPropertyDescriptors(part)).map(({ value }) => value)
  return values.filter((value) => typeof value === 'object' && value !== null)
}
